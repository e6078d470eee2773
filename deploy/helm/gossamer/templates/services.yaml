{{- if .Values.services.enabled }}
{{- $values := .Values.services }}
{{- $app := printf "%s-services" (include "gossamer.name" .) }}
{{- $args := list "--kubernetes" (printf "--restart-grace=%d" (int $values.restartGrace)) }}
{{- with .Values.clusterName }}{{ $args = append $args (printf "--kubernetes-cluster=%s" .) }}{{ end }}
{{- range $values.namespaces }}{{ $args = append $args (printf "--kubernetes-namespaces=%s" .) }}{{ end }}
{{- $fields := dict "serviceAccountName" $app "automountServiceAccountToken" true }}
{{- $fields = merge $fields (include "gossamer.spread" $app | fromYaml) }}
{{- $workload := dict "root" . "values" $values "component" "services" "app" $app "args" $args "fields" $fields }}
{{- $kind := ternary "ClusterRole" "Role" $values.clusterWide }}
{{- /* Releases of one name in several namespaces must not share a ClusterRole. */}}
{{- $role := ternary $app (printf "%s:%s" $app .Release.Namespace) (eq .Release.Namespace "default") }}
{{- $ofRole := merge (dict "name" $role "isGlobal" $values.clusterWide) $workload -}}
# Peers that join the seeds, and register each Service that has the label `gossamer/service`:
#
#   kubectl label service orders gossamer/service=
#
# The value of the label is the name in the mesh; if it is empty, the name stays the same.  If the
# Service has several ports, set the label `gossamer/port` to the name of the port for callers.
apiVersion: v1
kind: ServiceAccount
{{ include "gossamer.metadata" $workload }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
{{ include "gossamer.metadata" $ofRole }}
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  # Only for the log, which names labelled Services without pods.
  - apiGroups: [""]
    resources: [services]
    verbs: [list]
  {{- if $values.readPods }}
  # Only to tell a pod that has completed from one that has failed.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
{{ include "gossamer.metadata" $ofRole }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ $app }}
    # This must be the namespace of the Deployment, or its pods never become ready.
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "gossamer.metadata" $workload }}
spec:
  # Each replica registers all Services.
  replicas: {{ $values.replicas }}
  strategy:
    # Stop a replica only after its successor has registered its first list.
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app: {{ $app }}
  template:
    metadata:
      {{- include "gossamer.podMetadata" $workload | nindent 6 }}
    spec:
      containers:
        - {{ include "gossamer.peer" $workload | indent 10 | trim }}
      {{- include "gossamer.podSpec" $workload | nindent 6 }}
---
{{ include "gossamer.disruptionBudget" $workload }}
{{- end }}
