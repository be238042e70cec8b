{{/* The source of the data volume as YAML. Empty if the chart creates a claim for it. */}}
{{- define "terramirror.unclaimedVolume" -}}
{{- if eq .Values.mode "fleet" -}}
emptyDir: { sizeLimit: {{ toJson .Values.fleet.cacheSize }} }
{{- else if .Values.persistence.existingClaim -}}
persistentVolumeClaim: { claimName: {{ quote .Values.persistence.existingClaim }} }
{{- else if or (include "terramirror.isJob" .) (eq (toString .Values.persistence.enabled) "false") -}}
emptyDir: { sizeLimit: {{ include "terramirror.volumeSize" . }} }
{{- end }}
{{- end }}

{{- define "terramirror.volumeSize" -}}
{{ .Values.persistence.size | default (ternary "50Gi" "100Gi" (eq .Values.mode "sidecar")) | toJson }}
{{- end }}

{{- define "terramirror.claim" -}}
{{- $persistence := .Values.persistence -}}
accessModes: {{ $persistence.accessModes | default (list ($persistence.accessMode | default "ReadWriteOnce")) | toJson }}
{{- with $persistence.storageClassName | default $persistence.storageClass }}
storageClassName: {{ ternary "" . (eq . "-") | quote }}
{{- end }}
resources:
  requests:
    storage: {{ include "terramirror.volumeSize" . }}
{{- end }}
