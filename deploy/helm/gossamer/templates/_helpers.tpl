{{/*
Templates that take a dict get `root` (the chart's context) and `values` (the workload's section).
*/}}

{{/* The prefix of all names.  It leaves room for the suffixes that controllers append. */}}
{{- define "gossamer.name" -}}
{{- $release := ternary .Release.Name (printf "%s-gossamer" .Release.Name) (contains "gossamer" .Release.Name) -}}
{{- .Values.fullnameOverride | default $release | replace "." "-" | trunc 36 | trimSuffix "-" -}}
{{- end }}

{{/* The metadata of a pod; takes `app`. */}}
{{- define "gossamer.podMetadata" -}}
labels:
  app: {{ .app }}
  app.kubernetes.io/name: gossamer
{{- with .root.Values.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields of a pod besides its containers; takes `fields`, which podSpec overrides. */}}
{{- define "gossamer.podSpec" -}}
{{- $values := .root.Values -}}
{{- /* The links of Services would be variables such as GOSSAMER_HTTP_PORT. */ -}}
{{- $spec := dict "enableServiceLinks" false "automountServiceAccountToken" false -}}
{{- $_ := set $spec "securityContext" $values.podSecurityContext -}}
{{- with $values.imagePullSecrets }}{{ $_ := set $spec "imagePullSecrets" . }}{{ end -}}
{{- if (.values.podSpec).hostNetwork }}{{ $_ := set $spec "dnsPolicy" "ClusterFirstWithHostNet" }}{{ end -}}
{{- range $fields := list .fields .values.podSpec -}}
{{- range $key, $value := $fields }}{{ $_ := set $spec $key $value }}{{ end -}}
{{- end -}}
{{ toYaml $spec }}
{{ include "gossamer.volumes" .root }}
{{- end }}

{{- define "gossamer.volumes" -}}
volumes:
  - name: key
    secret:
      secretName: {{ .Values.keySecret | quote }}
      # With fsGroup this becomes 0440: only root and the peer's group can read the file.
      defaultMode: 0400
  {{- with .Values.tokenSecret }}
  - name: tokens
    secret:
      secretName: {{ . | quote }}
      defaultMode: 0400
  {{- end }}
  {{- with .Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* Prefer different nodes for the pods of an app; takes its name. */}}
{{- define "gossamer.spread" -}}
topologySpreadConstraints:
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        app: {{ . }}
{{- end }}

{{/* Allow one eviction at a time; takes the app's name. */}}
{{- define "gossamer.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ . }}
spec:
  maxUnavailable: 1
  # Otherwise pods that never become ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app: {{ . }}
{{- end }}

{{/* The Service through which peers join the pods of an app; takes its name. */}}
{{- define "gossamer.gossipService" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ . }}
spec:
  # Headless: the name resolves to the addresses of all peers, even if they are not ready.  A peer
  # is ready only after it has found another one, so otherwise none would ever be ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: {{ . }}
  ports:
    - {name: gossip-udp, port: 7940, protocol: UDP}
    - {name: gossip-tcp, port: 7940, protocol: TCP}
{{- end }}

{{- define "gossamer.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/*
The peer's container.  It takes `args`, and optionally `nameField` (the pod's field that names the
peer), `servesHttp` and `hasData`.
*/}}
{{- define "gossamer.peer" -}}
{{- $values := .root.Values -}}
{{- $name := include "gossamer.name" .root -}}
{{- $seeds := $values.join -}}
{{- if $values.seeds.enabled }}{{ $seeds = prepend $seeds (printf "%s:7940" $name) }}{{ end -}}
{{- if and $values.nodes.enabled (or .servesHttp (not $seeds)) -}}
{{- $seeds = append $seeds (printf "%s-node:7940" $name) -}}
{{- end -}}
{{- if not $seeds }}{{ fail "The peers need seeds: set seeds.enabled, nodes.enabled or join." }}{{ end -}}
name: peer
image: "{{ $values.image.repository }}:{{ include "gossamer.tag" .root }}"
{{- with $values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
args:
  - run
  {{- range $seeds }}
  - --join={{ . }}
  {{- end }}
  - --key-file=/etc/gossamer/mesh.key
  {{- if $values.tokenSecret }}
  - --http-token-file=/etc/gossamer-tokens/tokens.toml
  {{- end }}
  - --probes=0.0.0.0:8762
  - --probes=[::]:8762
  {{- if $values.metrics.showServices }}
  - --probes-show-services
  {{- end }}
  {{- if .servesHttp }}
  - --http=0.0.0.0:8761
  - --http=[::]:8761
  {{- end }}
  {{- with concat .args ($values.extraArgs | default list) (.values.extraArgs | default list) }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
env:
  {{- $field := dict "fieldRef" (dict "fieldPath" (.nameField | default "metadata.name")) }}
  {{- if $values.clusterName }}
  - name: LOCAL_NAME
    valueFrom: {{- toYaml $field | nindent 6 }}
  - name: GOSSAMER_NAME
    value: "{{ $values.clusterName }}-$(LOCAL_NAME)"
  {{- else }}
  - name: GOSSAMER_NAME
    valueFrom: {{- toYaml $field | nindent 6 }}
  {{- end }}
  {{- with $values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
ports:
  - {name: gossip-udp, containerPort: 7940, protocol: UDP}
  - {name: gossip-tcp, containerPort: 7940, protocol: TCP}
  {{- if .servesHttp }}
  - {name: http, containerPort: 8761}
  {{- end }}
  - {name: probes, containerPort: 8762}
startupProbe:
  httpGet: {path: /health/live, port: probes}
  periodSeconds: 2
  timeoutSeconds: 10
  failureThreshold: 150
# Restart a peer only if it does not respond, not if it is alone.
livenessProbe:
  httpGet: {path: /health/live, port: probes}
  periodSeconds: 30
  timeoutSeconds: 20
resources:
  {{- toYaml .values.resources | nindent 2 }}
{{ include "gossamer.containerSecurity" . }}
volumeMounts:
  - {name: key, mountPath: /etc/gossamer, readOnly: true}
  {{- if $values.tokenSecret }}
  - {name: tokens, mountPath: /etc/gossamer-tokens, readOnly: true}
  {{- end }}
  {{- if .hasData }}
  - {name: data, mountPath: /var/lib/gossamer}
  {{- end }}
  {{- with $values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "gossamer.tag" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- /* Helm reads the numbers of a values file as floats, and would print 2.0261228e+07. */ -}}
{{- kindIs "string" $tag | ternary $tag (int64 $tag) -}}
{{- end }}

{{- define "gossamer.readinessProbe" -}}
# Unlike /health/ready, this stops a rollout at a peer that cannot join.
readinessProbe:
  exec:
    command: [gossamer, ready, --sources, "--http=http://127.0.0.1:8762"]
  timeoutSeconds: 10
{{- end }}
