# Create the key of the mesh and a token first, and set tokenSecret to "gossamer":
#   gossamer keygen mesh.key && gossamer tokengen ops all
#   kubectl create secret generic gossamer --from-file=mesh.key --from-file=tokens.toml

image:
  # Build deploy/Containerfile, and push it to your registry.
  repository: gossamer
  # Default: the chart's appVersion.
  tag: ""
  # Such as "sha256:...".  It takes precedence over the tag.
  digest: ""
  pullPolicy: ""
imagePullSecrets: []

# The prefix of all objects.  Default: the release's name, plus "-gossamer" unless it has that word.
fullnameOverride: ""

# An existing Secret with the entry mesh.key.
keySecret: gossamer
# An existing Secret with the entry tokens.toml; it may be the same one.  Probes, metrics and DNS
# need no token.
tokenSecret: ""
# Instead of tokens: every pod that the NetworkPolicy admits may read and change everything.
trustNetwork: false

# For several clusters in one mesh: a name for this cluster, such as "eu", which begins the names
# of its peers and the ids of its pods; and seeds outside this release, such as "10.0.0.7:7940".
# Existing seeds keep their names.
clusterName: ""
join: []

# For all peers: more options of `gossamer run`, variables, and files such as certificates.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

metrics:
  # Whether the port for probes and metrics (8762), which anyone may reach, names services.
  showServices: false

# On OpenShift, which assigns the ids, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 7940
  runAsGroup: 7940
  # The peer reads the Secrets and writes to its volume through this group.  With the
  # fsGroupChangePolicy OnRootMismatch, a seed could not open its files after runAsUser changes.
  fsGroup: 7940
  seccompProfile:
    type: RuntimeDefault
podAnnotations: {}
# Labels for all objects and pods, and for the peers' pods only.
commonLabels: {}
podLabels: {}

# The timing of the peers' probes, such as {periodSeconds: 10}.
startupProbe: {}
livenessProbe: {}
readinessProbe: {}

# In each of the next three sections, `podSpec` adds or replaces fields of the pods, such as
# nodeSelector, tolerations, affinity, priorityClassName and hostNetwork.

# Peers with volumes, through which the others join.
seeds:
  enabled: true
  replicas: 3
  storage: 1Gi
  # Default: the cluster's default class.
  storageClassName: ""
  # Default: that of the running StatefulSet, or else Parallel.
  podManagementPolicy: ""
  # To use the seeds as central peers, at NAME-central and NAME-central-dns, with the ports of `nodes`.
  # Their clients' instances then stay listed for 300 s while a seed restarts (--restart-grace).
  # Those of Consul's clients move to another peer, if their checks can (--consul-central).
  http: {enabled: false}
  dns: {enabled: false}
  consul: {enabled: false}
  nacos: {enabled: false}
  xds: {enabled: false}
  # As for `nodes`, if an interface is enabled.
  networkPolicy:
    enabled: true
    namespaces: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  extraArgs: []
  podSpec: {}

# Replicas that register the Services with the label gossamer/service.
services:
  enabled: true
  replicas: 2
  # As for --kubernetes-namespaces, such as [prod, staging=test].  Default: all, merged into one.
  namespaces: []
  # Whether they may read the whole cluster, or only the release's namespace.
  clusterWide: true
  # Whether they may read pods, which reveals their variables.  They use only the phase, to tell a
  # failed pod from a completed one; without it, a pod that vanishes while unready counts as lost.
  readPods: true
  # Seconds for which the instances outlive the last replica; at most 900.
  restartGrace: 600
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  extraArgs: []
  podSpec: {}

# A peer on each node, where pods look up and register: http://NAME-http.NAMESPACE:8761
nodes:
  enabled: true
  # More interfaces of the same Service; DNS has its own, NAME-dns.
  dns: {enabled: false}     # 8600, UDP and TCP
  consul: {enabled: false}  # 8500
  nacos: {enabled: false}   # 8848 and 9848
  xds: {enabled: false}     # 15010
  # With Local, pods use the peer of their node.  With Cluster, they use any peer.
  internalTrafficPolicy: Local
  # Default: start each new pod before the old one stops, except with podSpec.hostNetwork.
  updateStrategy: {}
  networkPolicy:
    enabled: true
    # Whose pods may use the interfaces, besides the release's own namespace; "*" means all.
    namespaces: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  extraArgs: []
  # These pods tolerate all taints, unless you set tolerations here.
  podSpec: {}

# An example to copy from: the Deployment `orders`, with a peer in each pod.
sidecar:
  enabled: false
  image: orders:1
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  extraArgs: []
