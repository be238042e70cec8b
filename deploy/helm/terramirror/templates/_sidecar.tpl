{{/* Not empty if the mirror is a sidecar that listens only on loopback and writes the runner's configuration. */}}
{{- define "terramirror.isPrivate" -}}
{{- if and (eq .Values.mode "sidecar") (or (include "terramirror.isJob" .) .Values.config.parent .Values.config.seed .Values.sidecar.seed) }}true{{ end }}
{{- end }}

{{- define "terramirror.isJob" -}}
{{- if and (eq .Values.mode "sidecar") (eq (toString .Values.sidecar.kind) "Job") }}true{{ end }}
{{- end }}

{{/* The sources of the volume with the token and the CA for the parent, as YAML. Empty if there is neither. */}}
{{- define "terramirror.parentSources" -}}
{{- $parent := .Values.sidecar.parent | default dict }}
{{- with .Values.config.parent }}
{{- if $parent.tokenSecretName }}
- secret: { name: {{ quote $parent.tokenSecretName }}, items: [{ key: token, path: token }] }
{{- else if not .tokenFile }}
- serviceAccountToken: { audience: {{ $parent.audience | default .url | quote }}, path: token }
{{- end }}
{{- with $parent.caConfigMapName }}
- configMap: { name: {{ quote . }}, items: [{ key: ca.pem, path: ca.pem }] }
{{- end }}
{{- end }}
{{- end }}
