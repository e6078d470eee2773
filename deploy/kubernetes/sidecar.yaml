# Generated from deploy/helm/gossamer by `make manifests`.
# A service with a peer in the same pod, which joins the seeds.
# The containers share a loopback interface: the service uses the peer at http://127.0.0.1:8761.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders
  labels:
    app.kubernetes.io/component: sidecar
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
spec:
  replicas: 2
  selector:
    matchLabels:
      app: orders
  template:
    metadata:
      labels:
        app: orders
    spec:
      initContainers:
        # With `restartPolicy` (Kubernetes 1.29 or later), the peer starts before the service, and
        # leaves after the service has exited.
        - restartPolicy: Always
          name: peer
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
      containers:
        - name: orders
          image: "orders:1"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      enableServiceLinks: false
      securityContext:
        fsGroup: 7940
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
