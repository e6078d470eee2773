{{- if .Values.sidecar.enabled }}
{{- $workload := dict "root" . "values" .Values.sidecar "component" "sidecar" "app" "orders" "args" list -}}
# A service with a peer in the same pod, which joins the seeds.
# The containers share a loopback interface: the service uses the peer at http://127.0.0.1:8761.
apiVersion: apps/v1
kind: Deployment
{{ include "gossamer.metadata" $workload }}
spec:
  replicas: 2
  selector:
    matchLabels:
      app: orders
  template:
    metadata:
      labels:
        app: orders
    spec:
      initContainers:
        # With `restartPolicy` (Kubernetes 1.29 or later), the peer starts before the service, and
        # leaves after the service has exited.
        - restartPolicy: Always
          {{- include "gossamer.peer" $workload | nindent 10 }}
      containers:
        - name: orders
          image: {{ .Values.sidecar.image | quote }}
          {{- include "gossamer.containerSecurity" . | nindent 10 }}
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- include "gossamer.volumes" . | nindent 6 }}
{{- end }}
