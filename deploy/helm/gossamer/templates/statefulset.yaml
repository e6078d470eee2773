{{- if .Values.seeds.enabled }}
{{- $app := include "gossamer.name" . }}
{{- $workload := dict "root" . "values" .Values.seeds "component" "seed" "app" $app }}
{{- with include "gossamer.seedsLackPrefix" . }}{{ $_ := set $workload "podLabels" (dict "gossamer/lacks-prefix" .) }}{{ end }}
{{- $args := list "--data-dir=/var/lib/gossamer" }}
{{- /* Clients' instances must stay listed while their seed restarts, perhaps on another node. */}}
{{- /* The flag would override a user's variable; one in extraArgs comes later, and wins. */}}
{{- $hasGrace := contains "GOSSAMER_RESTART_GRACE" (toJson .Values.extraEnv) }}
{{- if and (include "gossamer.interfaces" $workload | fromYaml) (not $hasGrace) }}
{{- $args = append $args "--restart-grace=300" }}
{{- end }}
{{- if (.Values.seeds.consul).enabled }}
{{- $args = append $args "--consul-central" }}
{{- end }}
{{- $_ := set $workload "args" $args }}
{{- $_ := set $workload "fields" (include "gossamer.spread" $app | fromYaml) -}}
# Peers that always run: the seeds of all others.  They need a Secret with the key of the mesh:
#   gossamer keygen mesh.key && kubectl create secret generic gossamer --from-file=mesh.key
{{ include "gossamer.gossipService" $workload }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "gossamer.metadata" $workload }}
spec:
  serviceName: {{ $app }}
  # With Parallel, a seed whose volume is lost does not block the others.  If Kubernetes refuses to
  # change this field, first run: kubectl delete statefulset {{ $app }} --cascade=orphan
  podManagementPolicy: {{ include "gossamer.seedPolicy" . }}
  replicas: {{ .Values.seeds.replicas }}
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
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.seeds.storageClassName }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.seeds.storage }}
---
{{ include "gossamer.disruptionBudget" $workload }}
{{- if include "gossamer.interfaces" $workload | fromYaml }}
{{- /* The seeds as central peers. Consul clients expect the same agent for each request. */}}
{{- $names := dict "service" (printf "%s-central" $app) "dnsService" (printf "%s-central-dns" $app) }}
{{- $spec := dict "sessionAffinity" "ClientIP" }}
{{- include "gossamer.clientServices" (merge $names (dict "spec" $spec) $workload) }}
{{- if dig "networkPolicy" "enabled" true .Values.seeds }}
---
{{ include "gossamer.networkPolicy" $workload }}
{{- end }}
{{- end }}
{{- end }}
