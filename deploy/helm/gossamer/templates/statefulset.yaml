{{- if .Values.seeds.enabled }}
{{- $app := include "gossamer.name" . }}
{{- $workload := dict "root" . "values" .Values.seeds "app" $app "hasData" true }}
{{- $_ := set $workload "args" (list "--data-dir=/var/lib/gossamer") }}
{{- $_ := set $workload "fields" (include "gossamer.spread" $app | fromYaml) -}}
# Peers that always run: the seeds of all others.  They need a Secret with the key of the mesh:
#   gossamer keygen mesh.key && kubectl create secret generic gossamer --from-file=mesh.key
{{ include "gossamer.gossipService" $app }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $app }}
spec:
  serviceName: {{ $app }}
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
          {{- include "gossamer.readinessProbe" . | nindent 10 }}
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
{{ include "gossamer.disruptionBudget" $app }}
{{- end }}
