{{- if .Values.seeds.enabled }}
{{- include "gossamer.refuseRenaming" . }}
{{- $kept := include "gossamer.keptBySeeds" . | fromYaml }}
{{- $app := include "gossamer.name" . }}
{{- $workload := dict "root" . "values" .Values.seeds "component" "seed" "app" $app "namePrefix" $kept.namePrefix }}
{{- $_ := set $workload "args" (list "--data-dir=/var/lib/gossamer") }}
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
  podManagementPolicy: {{ $kept.podManagementPolicy }}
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
---
# The seeds as central peers.
apiVersion: v1
kind: Service
{{ include "gossamer.metadata" (merge (dict "name" (printf "%s-central" $app)) $workload) }}
spec:
  selector:
    app: {{ $app }}
  {{- include "gossamer.clientPorts" $workload | nindent 2 }}
  # Consul clients expect the same agent for each request.
  sessionAffinity: ClientIP
{{- if dig "networkPolicy" "enabled" true .Values.seeds }}
---
{{ include "gossamer.networkPolicy" $workload }}
{{- end }}
{{- end }}
{{- end }}
