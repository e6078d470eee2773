# One peer on each node.  The pods of a node register and look up at http://gossamer-http:8761.
# It needs the same secret as statefulset.yaml.  You need only one of the two manifests.
apiVersion: v1
kind: Service
metadata:
  name: gossamer-http
spec:
  selector:
    app: gossamer-node
  ports:
    - {name: http, port: 8761}
  # Pods reach only the peer of their own node.
  internalTrafficPolicy: Local
---
apiVersion: v1
kind: Service
metadata:
  name: gossamer-node
spec:
  # As in statefulset.yaml: include peers that are not ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: gossamer-node
  ports:
    - {name: gossip-udp, port: 7940, protocol: UDP}
    - {name: gossip-tcp, port: 7940, protocol: TCP}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: gossamer-node
spec:
  selector:
    matchLabels:
      app: gossamer-node
  template:
    metadata:
      labels:
        app: gossamer-node
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 7940
        runAsGroup: 7940
        fsGroup: 7940
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: peer
          image: gossamer:0.14.0
          args:
            - run
            - --join=gossamer-node:7940
            - --key-file=/etc/gossamer/mesh.key
            - --http=0.0.0.0:8761
          env:
            # A new pod has a new name, but the node keeps its name.
            - name: GOSSAMER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          ports:
            - {name: gossip-udp, containerPort: 7940, protocol: UDP}
            - {name: gossip-tcp, containerPort: 7940, protocol: TCP}
            - {name: http, containerPort: 8761}
          readinessProbe:
            # Unlike /health/ready, this stops a rollout at a peer that cannot join.
            exec:
              command: [gossamer, ready]
            timeoutSeconds: 10
          livenessProbe:
            httpGet:
              path: /health/live
              port: http
            periodSeconds: 30
            timeoutSeconds: 20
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
      volumes:
        - name: key
          secret:
            secretName: gossamer
            defaultMode: 0400
---
# HTTP has no authentication: only pods of this namespace may use it.  The key protects gossip.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: gossamer-node
spec:
  podSelector:
    matchLabels:
      app: gossamer-node
  ingress:
    - ports:
        - {port: 7940, endPort: 7960, protocol: UDP}
        - {port: 7940, endPort: 7960, protocol: TCP}
    - from:
        - podSelector: {}
      ports:
        - {port: 8761, protocol: TCP}
