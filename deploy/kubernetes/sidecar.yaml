# A service with a peer in the same pod, which joins the peers of statefulset.yaml.
# The containers share a loopback interface: the service uses the peer at http://127.0.0.1:8761.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders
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
      securityContext:
        fsGroup: 7940
      initContainers:
        # With `restartPolicy` (Kubernetes 1.29 or later), the peer starts before the service, and
        # leaves after the service has exited.
        - name: peer
          restartPolicy: Always
          image: gossamer:0.14.0
          args:
            - run
            - --join=gossamer:7940
            - --key-file=/etc/gossamer/mesh.key
          startupProbe:
            exec:
              command: [gossamer, info]
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 30
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: key, mountPath: /etc/gossamer, readOnly: true}
      containers:
        - name: orders
          image: orders:1
      volumes:
        - name: key
          secret:
            secretName: gossamer
            defaultMode: 0400
