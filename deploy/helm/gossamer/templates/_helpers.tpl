{{/*
Most templates take a workload: a dict of `root` (the chart's context), `values` (its section),
`component` and `app` (its name).

`helm upgrade --reuse-values` keeps the defaults of the chart that was first installed. So a value
that is added to values.yaml needs its default here too.
*/}}

{{/* The prefix of all names.  It leaves room for the suffixes that controllers append. */}}
{{- define "gossamer.name" -}}
{{- $release := ternary .Release.Name (printf "%s-gossamer" .Release.Name) (contains "gossamer" .Release.Name) -}}
{{- .Values.fullnameOverride | default $release | replace "." "-" | trunc 36 | trimSuffix "-" -}}
{{- end }}

{{/* The chart's labels win over the user's, since selectors and upgrades depend on them. */}}
{{- define "gossamer.labels" -}}
{{- $root := .root -}}
{{- $labels := dict
  "app.kubernetes.io/name" "gossamer"
  "app.kubernetes.io/instance" $root.Release.Name
  "app.kubernetes.io/component" .component
  "app.kubernetes.io/version" $root.Chart.AppVersion
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_") -}}
{{- toYaml (merge $labels (.labels | default dict) ($root.Values.commonLabels | default dict)) -}}
{{- end }}

{{/* The metadata of an object; optionally takes `name` in place of the app's, and `isGlobal`. */}}
{{- define "gossamer.metadata" -}}
metadata:
  name: {{ .name | default .app }}
  {{- if not .isGlobal }}
  namespace: {{ .root.Release.Namespace | quote }}
  {{- end }}
  labels:
    {{- include "gossamer.labels" . | nindent 4 }}
{{- end }}

{{/* The metadata of a workload's pods; optionally takes more `podLabels`. */}}
{{- define "gossamer.podMetadata" -}}
{{- $labels := merge (dict "app" .app) (.podLabels | default dict) (.root.Values.podLabels | default dict) -}}
labels:
  {{- include "gossamer.labels" (dict "root" .root "component" .component "labels" $labels) | nindent 2 }}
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

{{/* Prefer different zones and nodes for the pods of an app; takes its name. */}}
{{- define "gossamer.spread" -}}
topologySpreadConstraints:
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        app: {{ $ }}
  {{- end }}
{{- /* The scheduler applies neither constraint to nodes that have no zone. */}}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 50
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              app: {{ . }}
{{- end }}

{{/* Allow one eviction at a time. */}}
{{- define "gossamer.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "gossamer.metadata" . }}
spec:
  maxUnavailable: 1
  # Otherwise pods that never become ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app: {{ .app }}
{{- end }}

{{/* The Service through which peers join the pods of a workload. */}}
{{- define "gossamer.gossipService" -}}
apiVersion: v1
kind: Service
{{ include "gossamer.metadata" . }}
spec:
  # Headless: the name resolves to the addresses of all peers, even if they are not ready.  A peer
  # is ready only after it has found another one, so otherwise none would ever be ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: {{ .app }}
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

{{/* The options with which a workload finds its mesh, as a YAML list. */}}
{{- define "gossamer.joinArgs" -}}
{{- $values := .root.Values -}}
{{- $name := include "gossamer.name" .root -}}
{{- $isSeed := eq .component "seed" -}}
{{- /* Peers would wait in vain for seeds that are scaled to 0, while the nodes have a mesh. */ -}}
{{- $onlyNodesRun := and $values.nodes.enabled (not $values.seeds.replicas) -}}
{{- $hasSeeds := and $values.seeds.enabled (or $isSeed (not $onlyNodesRun)) -}}
{{- $seeds := $values.join | default list -}}
{{- if $hasSeeds }}{{ $seeds = prepend $seeds (printf "%s:7940" $name) }}{{ end -}}
{{- $follows := and $hasSeeds (not $isSeed) -}}
{{- /* The nodes' peers still have the mesh when no seed can start. */ -}}
{{- $needsNodes := or $follows (eq .component "node") (not $seeds) -}}
{{- if and $values.nodes.enabled $needsNodes -}}
{{- $seeds = append $seeds (printf "%s-node:7940" $name) -}}
{{- end -}}
{{- if not $seeds }}{{ fail "The peers need seeds: set seeds.enabled, nodes.enabled or join." }}{{ end -}}
{{- range $seeds }}
- --join={{ . }}
{{- end }}
{{- /* A replica that founded a mesh of its own would be ready, and replace one that has joined. */}}
{{- if or $follows (eq .component "services") }}
# Wait for the seeds' stored data, instead of founding an empty mesh.
- --bootstrap-wait=24h
{{- end }}
{{- end }}

{{/* The peer's container; takes `args`. */}}
{{- define "gossamer.peer" -}}
{{- $values := .root.Values -}}
{{- $interfaces := include "gossamer.interfaces" . | fromYaml -}}
{{- $isSeed := eq .component "seed" -}}
name: peer
image: {{ include "gossamer.image" .root | quote }}
{{- with $values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
args:
  - run
  {{- include "gossamer.joinArgs" . | trim | nindent 2 }}
  - --key-file=/etc/gossamer/mesh.key
  {{- if $values.tokenSecret }}
  - --http-token-file=/etc/gossamer-tokens/tokens.toml
  {{- end }}
  - --probes=0.0.0.0:8762
  - --probes=[::]:8762
  {{- if $values.metrics.showServices }}
  - --probes-show-services
  {{- end }}
  {{- range $flag, $ports := $interfaces }}
  - --{{ $flag }}=0.0.0.0:{{ (first $ports).port }}
  - --{{ $flag }}=[::]:{{ (first $ports).port }}
  {{- end }}
  {{- with concat .args ($values.extraArgs | default list) (.values.extraArgs | default list) }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
env:
  {{- if and (omit $interfaces "dns") (not $values.tokenSecret) }}
  {{- if not $values.trustNetwork }}
  {{- fail "The peers' APIs need tokens: set tokenSecret to a Secret with tokens.toml ('gossamer tokengen' makes it).  If their clients already run without tokens, set trustNetwork=true instead; each pod that the NetworkPolicy admits may then read and change everything." }}
  {{- end }}
  # No tokens: each pod that the NetworkPolicy admits may read and change everything.
  - name: GOSSAMER_TRUST_NETWORK
    value: api
  {{- end }}
  {{- $podName := dict "fieldRef" (dict "fieldPath" "metadata.name") }}
  {{- if $values.clusterName }}
  - name: LOCAL_NAME
    valueFrom: {{- toYaml $podName | nindent 6 }}
  - name: GOSSAMER_NAME
    value: "{{ $values.clusterName }}-$(LOCAL_NAME)"
  {{- else }}
  - name: GOSSAMER_NAME
    valueFrom: {{- toYaml $podName | nindent 6 }}
  {{- end }}
  {{- if $isSeed }}
  # A volume outlives a change of names.
  - name: GOSSAMER_KEEP_NAME
    value: "true"
  {{- end }}
  {{- with $values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
ports:
  - {name: gossip-udp, containerPort: 7940, protocol: UDP}
  - {name: gossip-tcp, containerPort: 7940, protocol: TCP}
  {{- range $interfaces }}
  {{- range . }}
  {{- if not .isUnnamed }}
  - {name: {{ .name }}, containerPort: {{ .port }}, protocol: {{ .protocol }}}
  {{- end }}
  {{- end }}
  {{- end }}
  - {name: probes, containerPort: 8762}
{{- $startup := dict "periodSeconds" 2 "timeoutSeconds" 10 "failureThreshold" 150 }}
{{ include "gossamer.probe" (list .root "startupProbe" "/health/live" $startup) }}
# Restart a peer only if it does not respond, not if it is alone.
{{- $liveness := dict "periodSeconds" 30 "timeoutSeconds" 20 }}
{{ include "gossamer.probe" (list .root "livenessProbe" "/health/live" $liveness) }}
{{- if ne .component "sidecar" }}
# `joined` stops a rollout at a peer that cannot join, even if it has data on its disk.
{{- $readiness := dict "periodSeconds" 5 "timeoutSeconds" 10 "failureThreshold" 6 }}
{{ include "gossamer.probe" (list .root "readinessProbe" "/health/ready?joined=true&sources=true" $readiness) }}
{{- end }}
{{- if $interfaces }}
# Keep serving until the Service sends its calls to another pod.
lifecycle:
  preStop:
    {{- if semverCompare ">=1.30-0" .root.Capabilities.KubeVersion.Version }}
    sleep: {seconds: 10}
    {{- else }}
    exec: {command: [sleep, "10"]}
    {{- end }}
{{- end }}
resources:
  {{- toYaml .values.resources | nindent 2 }}
{{ include "gossamer.containerSecurity" . }}
volumeMounts:
  - {name: key, mountPath: /etc/gossamer, readOnly: true}
  {{- if $values.tokenSecret }}
  - {name: tokens, mountPath: /etc/gossamer-tokens, readOnly: true}
  {{- end }}
  {{- if $isSeed }}
  - {name: data, mountPath: /var/lib/gossamer}
  {{- end }}
  {{- with $values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* Takes a list: the chart's context, the probe's field, its path, and its default timing. */}}
{{- define "gossamer.probe" -}}
{{- $field := index . 1 -}}
{{- $probe := mergeOverwrite (index . 3) (get (first .).Values $field | default dict) -}}
{{ $field }}:
  httpGet: {path: {{ index . 2 | quote }}, port: probes}
  {{- toYaml $probe | nindent 2 }}
{{- end }}

{{- define "gossamer.image" -}}
{{- $image := .Values.image -}}
{{- $tag := $image.tag | default .Chart.AppVersion -}}
{{- /* Helm reads the numbers of a values file as floats, and would print 2.0261228e+07. */ -}}
{{ $image.repository }}:{{ kindIs "string" $tag | ternary $tag (int64 $tag) }}{{ with $image.digest }}@{{ . }}{{ end }}
{{- end }}
