{{/*
What an upgrade must keep. Kubernetes refuses changes to most fields of a StatefulSet, and a peer
refuses a volume that has another peer's name. Without a cluster, as in `helm template`, `lookup`
finds nothing, and the values alone decide.
*/}}

{{/* Returns `podManagementPolicy` and `namePrefix` of the seeds as YAML, or refuses the upgrade. */}}
{{- define "gossamer.keptBySeeds" -}}
{{- $seeds := .Values.seeds -}}
{{- $name := include "gossamer.name" . -}}
{{- $policy := $seeds.podManagementPolicy | default "Parallel" -}}
{{- $prefix := .Values.clusterName | default "" -}}
{{- /* The pods outlive a StatefulSet that was deleted as `gossamer.orphanSeeds` says. */ -}}
{{- $pod := lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name) -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $policy = $seeds.podManagementPolicy | default .spec.podManagementPolicy -}}
  {{- include "gossamer.refuseImmutable" (dict "root" $ "running" . "policy" $policy) -}}
  {{- $pod = .spec.template -}}
{{- end -}}
{{- with $pod -}}
  {{- $prefix = "" -}}
  {{- range .spec.containers -}}
    {{- range .env -}}
      {{- if and (eq .name "GOSSAMER_NAME") (hasSuffix "-$(LOCAL_NAME)" (.value | default "")) -}}
        {{- $prefix = trimSuffix "-$(LOCAL_NAME)" .value -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.clusterName .Values.join (not $prefix) -}}
  {{- fail (printf "The seeds must keep the names on their volumes, such as %s-0, which another cluster may have too. Either set join only in the other cluster, or give the seeds new volumes: save a snapshot, run the following while the nodes' peers hold the data, and repeat the upgrade:\n  kubectl delete statefulset/%s --namespace %s --cascade=foreground\n  kubectl delete pvc --namespace %s --selector app=%s" $name $name .Release.Namespace .Release.Namespace $name) -}}
{{- end -}}
{{ toYaml (dict "podManagementPolicy" $policy "namePrefix" $prefix) }}
{{- end }}

{{/* Takes `root`, the `running` StatefulSet, and the wanted `policy`. */}}
{{- define "gossamer.refuseImmutable" -}}
{{- $seeds := .root.Values.seeds -}}
{{- $claim := (first .running.spec.volumeClaimTemplates).spec -}}
{{- $changed := list -}}
{{- if ne .policy .running.spec.podManagementPolicy -}}
  {{- $changed = append $changed "seeds.podManagementPolicy" -}}
{{- end -}}
{{- if ne (include "gossamer.bytes" $seeds.storage) (include "gossamer.bytes" $claim.resources.requests.storage) -}}
  {{- $changed = append $changed "seeds.storage" -}}
{{- end -}}
{{- if ne ($seeds.storageClassName | default "") ($claim.storageClassName | default "") -}}
  {{- $changed = append $changed "seeds.storageClassName" -}}
{{- end -}}
{{- if $changed -}}
  {{- fail (printf "Kubernetes cannot change %s in a StatefulSet. Run this, and repeat the upgrade; the pods keep running, and existing volumes stay as they are:\n  %s" (join " and " $changed) (include "gossamer.orphanSeeds" .root)) -}}
{{- end -}}
{{- end }}

{{- define "gossamer.orphanSeeds" -}}
kubectl delete statefulset {{ include "gossamer.name" . }} --namespace {{ .Release.Namespace }} --cascade=orphan
{{- end }}

{{/* A quantity in bytes: the API server rewrites 1024Mi as 1Gi. */}}
{{- define "gossamer.bytes" -}}
{{- $units := dict "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := regexFind "[A-Za-z]*$" . -}}
{{ mulf (trimSuffix $unit .) (get $units $unit | default 1) | int64 }}
{{- end }}

{{/* Under a new prefix, the seeds would get empty volumes, and all peers would stop at once. */}}
{{- define "gossamer.refuseRenaming" -}}
{{- $name := include "gossamer.name" . -}}
{{- $running := list -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
  {{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name -}}
  {{- if and $isOfRelease (eq (dig "app.kubernetes.io/name" "" .spec.template.metadata.labels) "gossamer") -}}
    {{- $running = append $running .metadata.name -}}
  {{- end -}}
{{- end -}}
{{- if and $running (not (has $name $running)) -}}
  {{- fail (printf "The seeds' volumes belong to the name %s, so fullnameOverride cannot change. Install a second release with join={%s:7940}, move the clients to it, and then uninstall this one." (first $running) (first $running)) -}}
{{- end -}}
{{- end }}
