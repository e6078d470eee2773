# A peer that registers services of the cluster in the mesh.  It joins the peers of
# statefulset.yaml, and registers each service that has the label `gossamer/service`:
#
#   kubectl label service orders gossamer/service=
#
# The value of the label is the name in the mesh; if it is empty, the name stays the same.  If the
# service has several ports, set the label `gossamer/port` to the name of the port for callers.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gossamer-services
---
# All permissions of the peer.  For a single namespace, use a Role and a RoleBinding instead.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gossamer-services
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  # Only for the log, which names labelled services without pods.
  - apiGroups: [""]
    resources: [services]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: gossamer-services
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: gossamer-services
subjects:
  - kind: ServiceAccount
    name: gossamer-services
    namespace: default
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gossamer-services
spec:
  # If one peer fails, the other one still registers all services.
  replicas: 2
  selector:
    matchLabels:
      app: gossamer-services
  template:
    metadata:
      labels:
        app: gossamer-services
    spec:
      serviceAccountName: gossamer-services
      securityContext:
        fsGroup: 7940
      containers:
        - name: peer
          image: gossamer:0.14.0
          args:
            - run
            - --kubernetes
            - --join=gossamer:7940
            - --key-file=/etc/gossamer/mesh.key
          readinessProbe:
            exec:
              command: [gossamer, ready]
            timeoutSeconds: 10
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: key, mountPath: /etc/gossamer, readOnly: true}
      volumes:
        - name: key
          secret:
            secretName: gossamer
            defaultMode: 0400
