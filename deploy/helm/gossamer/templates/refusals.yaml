{{- include "gossamer.refuseRenaming" . -}}
{{- include "gossamer.refuseOtherKey" . -}}
{{- include "gossamer.refuseSharedNames" . -}}
