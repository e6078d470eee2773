{{- if .Values.nodes.enabled }}
{{- $values := .Values.nodes }}
{{- $name := include "gossamer.name" . }}
{{- $app := printf "%s-node" $name }}
{{- /* A new pod has a new name, but the node keeps its name. */}}
{{- $workload := dict "root" . "values" $values "app" $app "args" list "servesHttp" true "nameField" "spec.nodeName" -}}
# One peer on each node.  The pods of a node register and look up at http://{{ $name }}-http:8761.
# These peers join each other, and the seeds if there are any.  They need the same Secret.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-http
spec:
  selector:
    app: {{ $app }}
  ports:
    - {name: http, port: 8761}
  internalTrafficPolicy: {{ $values.internalTrafficPolicy }}
---
{{ include "gossamer.gossipService" $app }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $app }}
spec:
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
{{- if $values.networkPolicy.enabled }}
---
# Tokens are optional, so HTTP is open only to the pods named here.  The key protects gossip.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $app }}
spec:
  podSelector:
    matchLabels:
      app: {{ $app }}
  ingress:
    - ports:
        - {port: 7940, endPort: 7960, protocol: UDP}
        - {port: 7940, endPort: 7960, protocol: TCP}
        - {port: 8762, protocol: TCP}
    - from:
        - podSelector: {}
        {{- range $values.networkPolicy.namespaces }}
        {{- if eq . "*" }}
        - namespaceSelector: {}
        {{- else }}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ . | quote }}
        {{- end }}
        {{- end }}
      ports:
        - {port: 8761, protocol: TCP}
{{- end }}
{{- end }}
