# Three peers that always run: seeds for the peers inside services and beside them.
# They need a secret with the key of the mesh:
#   gossamer keygen mesh.key && kubectl create secret generic gossamer --from-file=mesh.key
apiVersion: v1
kind: Service
metadata:
  name: gossamer
spec:
  # Headless: the name resolves to the addresses of all peers, even if they are not ready.  A peer
  # is ready only after it has found another one, so otherwise none would ever be ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: gossamer
  ports:
    - {name: gossip-udp, port: 7940, protocol: UDP}
    - {name: gossip-tcp, port: 7940, protocol: TCP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gossamer
spec:
  serviceName: gossamer
  replicas: 3
  selector:
    matchLabels:
      app: gossamer
  template:
    metadata:
      labels:
        app: gossamer
    spec:
      # With enough nodes, the failure of one node stops only one peer.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: gossamer
      securityContext:
        runAsNonRoot: true
        runAsUser: 7940
        runAsGroup: 7940
        # The peer reads the secret and writes to its volume through this group.
        fsGroup: 7940
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: peer
          image: gossamer:0.14.0
          args:
            - run
            - --join=gossamer:7940
            - --key-file=/etc/gossamer/mesh.key
            - --data-dir=/var/lib/gossamer
          ports:
            - {name: gossip-udp, containerPort: 7940, protocol: UDP}
            - {name: gossip-tcp, containerPort: 7940, protocol: TCP}
          # The kubelet cannot reach HTTP on the pod's loopback, so the probes run commands.
          readinessProbe:
            exec:
              command: [gossamer, ready]
            periodSeconds: 10
            timeoutSeconds: 10
          # Restart a peer only if it does not respond, not if it is alone.
          livenessProbe:
            exec:
              command: [gossamer, info]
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
            - {name: data, mountPath: /var/lib/gossamer}
      volumes:
        - name: key
          secret:
            secretName: gossamer
            # With fsGroup this becomes 0440: only root and the peer's group can read the key.
            defaultMode: 0400
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gossamer
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: gossamer
