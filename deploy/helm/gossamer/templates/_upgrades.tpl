{{/*
What an upgrade must keep: most fields of a StatefulSet, the names of the objects, and a key.
Without a cluster, as in `helm template`, `lookup` finds nothing, and the values alone decide.
*/}}

{{/* Returns the seeds' `podManagementPolicy`, or refuses the upgrade. */}}
{{- define "gossamer.seedPolicy" -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "gossamer.name" .) -}}
{{- $policy := .Values.seeds.podManagementPolicy | default ($running.spec).podManagementPolicy | default "Parallel" -}}
{{- if $running -}}
  {{- include "gossamer.refuseImmutable" (dict "root" . "running" $running "policy" $policy) -}}
{{- end -}}
{{ $policy }}
{{- end }}

{{/*
Returns "true" if clusterName is set, but the volumes have names from before that.
A label of the pods remembers this; they outlive a StatefulSet that `gossamer.orphanSeeds` deletes.
*/}}
{{- define "gossamer.seedsLackPrefix" -}}
{{- $name := include "gossamer.name" . -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $pod := ($running.spec).template | default (lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name)) -}}
{{- if and .Values.clusterName $pod -}}
  {{- $hasPrefix := contains "$(LOCAL_NAME)" (toJson $pod.spec.containers) -}}
  {{- if or (not $hasPrefix) (hasKey $pod.metadata.labels "gossamer/lacks-prefix") }}true{{ end -}}
{{- end -}}
{{- end }}

{{/* Two clusters must not both have a seed with a name such as gossamer-0. */}}
{{- define "gossamer.refuseSharedNames" -}}
{{- $name := include "gossamer.name" . -}}
{{- if and .Values.seeds.enabled .Values.join (include "gossamer.seedsLackPrefix" .) -}}
  {{- fail (printf "The seeds must keep the names on their volumes, such as %s-0, which another cluster may have too. Either set join only in the other cluster, or give the seeds new volumes: save a snapshot, run the following while the nodes' peers hold the data, and repeat the upgrade:\n  kubectl delete statefulset/%s --namespace %s --cascade=foreground\n  kubectl delete pvc --namespace %s --selector app=%s" $name $name .Release.Namespace .Release.Namespace $name) -}}
{{- end -}}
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

{{/* Returns the `name` prefix and the `keySecret` of the running release as YAML, if there is one. */}}
{{- define "gossamer.running" -}}
{{- $running := dict -}}
{{- range $kind, $values := dict "DaemonSet" .Values.nodes "StatefulSet" .Values.seeds -}}
  {{- if $values.enabled -}}
    {{- range (lookup "apps/v1" $kind $.Release.Namespace "").items -}}
      {{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name -}}
      {{- if and $isOfRelease (eq (dig "app.kubernetes.io/name" "" .spec.template.metadata.labels) "gossamer") -}}
        {{- $_ := set $running "name" (.spec.serviceName | default (trimSuffix "-node" .metadata.name)) -}}
        {{- range .spec.template.spec.volumes -}}
          {{- if eq .name "key" }}{{ $_ := set $running "keySecret" .secret.secretName }}{{ end -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{ toYaml $running }}
{{- end }}

{{/* Under a new prefix, the seeds would get empty volumes, and all peers would stop at once. */}}
{{- define "gossamer.refuseRenaming" -}}
{{- $running := (include "gossamer.running" . | fromYaml).name -}}
{{- if and $running (ne $running (include "gossamer.name" .)) -}}
  {{- $seed := .Values.seeds.enabled | ternary $running (printf "%s-node" $running) -}}
  {{- fail (printf "The peers and their volumes belong to the name %s, so fullnameOverride cannot change. Install a second release with join={%s:7940}, move the clients to it, and then uninstall this one." $running $seed) -}}
{{- end -}}
{{- end }}

{{/* Without a common key, new pods cannot join the old ones. */}}
{{- define "gossamer.refuseOtherKey" -}}
{{- $running := (include "gossamer.running" . | fromYaml).keySecret -}}
{{- if and $running (ne $running .Values.keySecret) -}}
  {{- $old := include "gossamer.keys" (list . $running) | fromJsonArray -}}
  {{- $new := include "gossamer.keys" (list . .Values.keySecret) | fromJsonArray -}}
  {{- $both := concat $old $new -}}
  {{- if and $old $new (eq (len $both) (len (uniq $both))) -}}
    {{- fail (printf "The Secrets %s and %s have no key in common, so new pods could not join the old ones. Rotate the key in three upgrades or restarts: add the new key to mesh.key, change 'use' to it, and delete the old key." $running .Values.keySecret) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Returns the keys in a Secret as JSON; takes a list: the chart's context, and the Secret's name. */}}
{{- define "gossamer.keys" -}}
{{- $secret := lookup "v1" "Secret" (first .).Release.Namespace (last .) -}}
{{- $file := dig "data" "mesh.key" "" $secret | b64dec -}}
{{ regexFindAll "[A-Za-z0-9+/]{43}=" $file -1 | default list | toJson }}
{{- end }}
