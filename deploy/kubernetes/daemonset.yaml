# Generated from deploy/helm/gossamer by `make manifests`.
# One peer on each node.  The pods of a node register and look up at http://gossamer-http:8761.
# These peers join each other, and the seeds if there are any.  They need the same Secret.
apiVersion: v1
kind: Service
metadata:
  name: gossamer-http
spec:
  selector:
    app: gossamer-node
  ports:
    - {name: http, port: 8761}
  internalTrafficPolicy: Local
---
apiVersion: v1
kind: Service
metadata:
  name: gossamer-node
spec:
  # Headless: the name resolves to the addresses of all peers, even if they are not ready.  A peer
  # is ready only after it has found another one, so otherwise none would ever be ready.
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
        app.kubernetes.io/name: gossamer
    spec:
      containers:
        - name: peer
          image: "gossamer:0.15.0"
          args:
            - run
            - --join=gossamer:7940
            - --join=gossamer-node:7940
            - --key-file=/etc/gossamer/mesh.key
            - --probes=0.0.0.0:8762
            - --probes=[::]:8762
            - --http=0.0.0.0:8761
            - --http=[::]:8761
          env:
            - name: GOSSAMER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          ports:
            - {name: gossip-udp, containerPort: 7940, protocol: UDP}
            - {name: gossip-tcp, containerPort: 7940, protocol: TCP}
            - {name: http, containerPort: 8761}
            - {name: probes, containerPort: 8762}
          startupProbe:
            httpGet: {path: /health/live, port: probes}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 150
          # Restart a peer only if it does not respond, not if it is alone.
          livenessProbe:
            httpGet: {path: /health/live, port: probes}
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
          # Unlike /health/ready, this stops a rollout at a peer that cannot join.
          readinessProbe:
            exec:
              command: [gossamer, ready, --sources, "--http=http://127.0.0.1:8762"]
            timeoutSeconds: 10
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 7940
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 7940
        runAsNonRoot: true
        runAsUser: 7940
        seccompProfile:
          type: RuntimeDefault
      volumes:
        - name: key
          secret:
            secretName: "gossamer"
            # With fsGroup this becomes 0440: only root and the peer's group can read the file.
            defaultMode: 0400
---
# Tokens are optional, so HTTP is open only to the pods named here.  The key protects gossip.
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
        - {port: 8762, protocol: TCP}
    - from:
        - podSelector: {}
      ports:
        - {port: 8761, protocol: TCP}
