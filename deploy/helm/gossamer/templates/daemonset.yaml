{{- if .Values.nodes.enabled }}
{{- $values := .Values.nodes }}
{{- $name := include "gossamer.name" . }}
{{- $app := printf "%s-node" $name }}
{{- $workload := dict "root" . "values" $values "component" "node" "app" $app "args" list }}
{{- $_ := set $workload "fields" (dict "tolerations" (list (dict "operator" "Exists"))) -}}
# One peer on each node.  The pods of a node register and look up at http://{{ $name }}-http:8761.
# These peers join the seeds and each other, and need the same Secret.
# To run them without seeds, delete their option --bootstrap-wait.
{{ include "gossamer.gossipService" $workload }}
{{- $names := dict "service" (printf "%s-http" $name) "dnsService" (printf "%s-dns" $name) }}
{{- $spec := pick $values "internalTrafficPolicy" }}
{{- include "gossamer.clientServices" (merge $names (dict "spec" $spec) $workload) }}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "gossamer.metadata" $workload }}
spec:
  updateStrategy:
    {{- if $values.updateStrategy }}
    {{- toYaml $values.updateStrategy | nindent 4 }}
    {{- else if ($values.podSpec).hostNetwork }}
    # Two pods cannot share the node's ports.
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 1, maxSurge: 0}
    {{- else }}
    # A node's peer stops only after its successor is ready.
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 10%}
    {{- end }}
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
{{- if $values.networkPolicy.enabled }}
---
{{ include "gossamer.networkPolicy" $workload }}
{{- end }}
{{- end }}
