{{/*
The interfaces of a peer. One switch sets the flag, the container's ports, the Service's ports and
the NetworkPolicy. Templates here take a workload (see _helpers.tpl).
*/}}

{{/*
The enabled interfaces as YAML, each with its ports; the flag gets the first port.
The container does not declare an unnamed port, because its number is there already.
*/}}
{{- define "gossamer.interfaces" -}}
{{- $all := `
http: [{name: http, port: 8761, protocol: TCP}]
dns: [{name: dns-udp, port: 8600, protocol: UDP}, {name: dns-tcp, port: 8600, protocol: TCP, isUnnamed: true}]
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

{{/*
The Services through which clients reach the peers; takes their names `service` and `dnsService`,
and more fields of their `spec`.

DNS has one of its own. Helm 3 and `kubectl apply` identify a port by its number alone, so they can
neither add 8600 for two protocols to an existing list, nor remove it.
*/}}
{{- define "gossamer.clientServices" -}}
{{- $interfaces := include "gossamer.interfaces" . | fromYaml -}}
{{- range $name, $served := dict .service (omit $interfaces "dns") .dnsService (pick $interfaces "dns") -}}
{{- if $served }}
---
apiVersion: v1
kind: Service
{{ include "gossamer.metadata" (merge (dict "name" $name) $) }}
spec:
  selector:
    app: {{ $.app }}
  ports:
    {{- range $served }}
    {{- range . }}
    {{- /* By name: during a rollout, a pod that does not have the port yet gets no calls. */}}
    - {name: {{ .name }}, port: {{ .port }}, protocol: {{ .protocol }}, targetPort: {{ .isUnnamed | default false | ternary .port .name }}}
    {{- end }}
    {{- end }}
  {{- toYaml $.spec | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "gossamer.networkPolicy" -}}
# The APIs are open only to the pods named here.  The key protects gossip.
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
