# Generated from deploy/helm/gossamer by `make manifests`.
# Peers that always run: the seeds of all others.  They need a Secret with the key of the mesh:
#   gossamer keygen mesh.key && kubectl create secret generic gossamer --from-file=mesh.key
apiVersion: v1
kind: Service
metadata:
  name: gossamer
  labels:
    app.kubernetes.io/component: seed
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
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
  labels:
    app.kubernetes.io/component: seed
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
spec:
  serviceName: gossamer
  # With Parallel, a seed whose volume is lost does not block the others.  If Kubernetes refuses to
  # change this field, first run: kubectl delete statefulset gossamer --cascade=orphan
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app: gossamer
  template:
    metadata:
      labels:
        app: gossamer
        app.kubernetes.io/component: seed
        app.kubernetes.io/name: gossamer
        app.kubernetes.io/version: 0.24.0.dev0
    spec:
      containers:
        - name: peer
          image: "gossamer:0.24.0.dev0"
          args:
            - run
            - --join=gossamer:7940
            - --key-file=/etc/gossamer/mesh.key
            - --probes=0.0.0.0:8762
            - --probes=[::]:8762
            - --data-dir=/var/lib/gossamer
          env:
            - name: GOSSAMER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # A volume outlives a change of names.
            - name: GOSSAMER_KEEP_NAME
              value: "true"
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
            - {name: data, mountPath: /var/lib/gossamer}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app: gossamer
              topologyKey: kubernetes.io/hostname
            weight: 50
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 7940
        runAsGroup: 7940
        runAsNonRoot: true
        runAsUser: 7940
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app: gossamer
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels:
            app: gossamer
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
        - name: key
          secret:
            secretName: "gossamer"
            # With fsGroup this becomes 0440: only root and the peer's group can read the file.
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
  labels:
    app.kubernetes.io/component: seed
    app.kubernetes.io/name: gossamer
    app.kubernetes.io/version: 0.24.0.dev0
spec:
  maxUnavailable: 1
  # Otherwise pods that never become ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app: gossamer
