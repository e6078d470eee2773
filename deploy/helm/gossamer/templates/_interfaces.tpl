{{/*
The interfaces of a peer. One switch sets the flag, the container's ports, the Service's ports and
the NetworkPolicy. Templates here take a workload (see _helpers.tpl).
*/}}

{{/* The enabled interfaces as YAML, each with its ports; the flag gets the first port. */}}
{{- define "gossamer.interfaces" -}}
{{- $all := `
http: [{name: http, port: 8761, protocol: TCP}]
dns: [{name: dns-udp, port: 8600, protocol: UDP}, {name: dns-tcp, port: 8600, protocol: TCP}]
consul: [{name: consul, port: 8500, protocol: TCP}]
nacos: [{name: nacos, port: 8848, protocol: TCP}, {name: nacos-grpc, port: 9848, protocol: TCP}]
xds: [{name: xds, port: 15010, protocol: TCP}]
` | fromYaml -}}
{{- $enabled := ternary (pick $all "http") dict (eq .component "node") -}}
{{- range $name, $ports := $all -}}
{{- if (get $.values $name | default dict).enabled }}{{ $_ := set $enabled $name $ports }}{{ end -}}
{{- end -}}
{{ toYaml $enabled }}
{{- end }}

{{/* The ports of the Service through which clients reach the peers. */}}
{{- define "gossamer.clientPorts" -}}
ports:
  {{- range include "gossamer.interfaces" . | fromYaml }}
  {{- range . }}
  {{- /* By name: during a rollout, a pod that does not have the port yet gets no calls. */}}
  - {name: {{ .name }}, port: {{ .port }}, protocol: {{ .protocol }}, targetPort: {{ .name }}}
  {{- end }}
  {{- end }}
{{- end }}

{{- define "gossamer.networkPolicy" -}}
# Tokens are optional, so the APIs are open only to the pods named here.  The key protects gossip.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "gossamer.metadata" . }}
spec:
  podSelector:
    matchLabels:
      app: {{ .app }}
  ingress:
    - ports:
        - {port: 7940, endPort: 7960, protocol: UDP}
        - {port: 7940, endPort: 7960, protocol: TCP}
        - {port: 8762, protocol: TCP}
    - from:
        - podSelector: {}
        {{- range (.values.networkPolicy).namespaces }}
        {{- if eq . "*" }}
        - namespaceSelector: {}
        {{- else }}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ . | quote }}
        {{- end }}
        {{- end }}
      ports:
        {{- range include "gossamer.interfaces" . | fromYaml }}
        {{- range . }}
        - {port: {{ .port }}, protocol: {{ .protocol }}}
        {{- end }}
        {{- end }}
{{- end }}
