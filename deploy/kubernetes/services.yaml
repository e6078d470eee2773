# Generated from deploy/helm/gossamer by `make manifests`.
# Peers that join the seeds, and register each Service that has the label `gossamer/service`:
#
#   kubectl label service orders gossamer/service=
#
# The value of the label is the name in the mesh; if it is empty, the name stays the same.  If the
# Service has several ports, set the label `gossamer/port` to the name of the port for callers.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gossamer-services
  labels:
    app.kubernetes.io/component: services
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gossamer-services
  labels:
    app.kubernetes.io/component: services
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  # Only for the log, which names labelled Services without pods.
  - apiGroups: [""]
    resources: [services]
    verbs: [list]
  # Only to tell a pod that has completed from one that has failed.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: gossamer-services
  labels:
    app.kubernetes.io/component: services
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: gossamer-services
subjects:
  - kind: ServiceAccount
    name: gossamer-services
    # This must be the namespace of the Deployment, or its pods never become ready.
    namespace: "default"
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gossamer-services
  labels:
    app.kubernetes.io/component: services
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
spec:
  # Each replica registers all Services.
  replicas: 2
  strategy:
    # Stop a replica only after its successor has registered its first list.
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app: gossamer-services
  template:
    metadata:
      labels:
        app: gossamer-services
        app.kubernetes.io/component: services
        app.kubernetes.io/name: gossamer
        app.kubernetes.io/version: 0.24.0.dev0
    spec:
      containers:
        - name: peer
          image: "gossamer:0.24.0.dev0"
          args:
            - run
            - --join=gossamer:7940
            - --join=gossamer-node:7940
            # Wait for the seeds' stored data, instead of founding an empty mesh.
            - --bootstrap-wait=24h
            - --key-file=/etc/gossamer/mesh.key
            - --probes=0.0.0.0:8762
            - --probes=[::]:8762
            - --kubernetes
            - --restart-grace=600
          env:
            - name: GOSSAMER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - {name: gossip-udp, containerPort: 7940, protocol: UDP}
            - {name: gossip-tcp, containerPort: 7940, protocol: TCP}
            - {name: probes, containerPort: 8762}
          startupProbe:
            httpGet: {path: "/health/live", port: probes}
            failureThreshold: 150
            periodSeconds: 2
            timeoutSeconds: 10
          # Restart a peer only if it does not respond, not if it is alone.
          livenessProbe:
            httpGet: {path: "/health/live", port: probes}
            periodSeconds: 30
            timeoutSeconds: 20
          # `joined` stops a rollout at a peer that cannot join, even if it has data on its disk.
          readinessProbe:
            httpGet: {path: "/health/ready?joined=true&sources=true", port: probes}
            failureThreshold: 6
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: key, mountPath: /etc/gossamer, readOnly: true}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app: gossamer-services
              topologyKey: kubernetes.io/hostname
            weight: 50
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 7940
        runAsGroup: 7940
        runAsNonRoot: true
        runAsUser: 7940
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: gossamer-services
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app: gossamer-services
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels:
            app: gossamer-services
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
        - name: key
          secret:
            secretName: "gossamer"
            # With fsGroup this becomes 0440: only root and the peer's group can read the file.
            defaultMode: 0400
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gossamer-services
  labels:
    app.kubernetes.io/component: services
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
spec:
  maxUnavailable: 1
  # Otherwise pods that never become ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app: gossamer-services
