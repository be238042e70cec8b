{{/* Not empty if the mirror is a sidecar that listens only on loopback and writes the runner's configuration. */}}
{{- define "terramirror.isPrivate" -}}
{{- if and (eq .Values.mode "sidecar") (or (include "terramirror.isJob" .) .Values.config.parent .Values.config.seed .Values.sidecar.seed) }}true{{ end }}
{{- end }}

{{/* Not empty if the mirror is a sidecar that only its own pod can reach, as every sidecar is by default. */}}
{{- define "terramirror.isLoopbackSidecar" -}}
{{- if eq .Values.mode "sidecar" }}{{ include "terramirror.isLoopback" ((.Values.config.listen).host | default "127.0.0.1") }}{{ end }}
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

{{/* The variables that the chart sets for the runner, as YAML. */}}
{{- define "terramirror.runnerVariables" -}}
{{- $set := .Values.sidecar }}
{{- $ownVariables := list }}
{{- range $set.runner.env }}{{ $ownVariables = append $ownVariables .name }}{{ end }}
{{- if include "terramirror.isPrivate" . }}
{{- if and (not $set.keepCliConfig) (or (not .Values.config.transparent) (include "terramirror.needsHostBlocks" .)) }}
- { name: TF_CLI_CONFIG_FILE, value: /terramirror/cli.tfrc }
{{- end }}
- { name: GIT_CONFIG_SYSTEM, value: /terramirror/gitconfig{{ if $set.gitconfigAll }}-all{{ end }} }
{{- if and (eq (include "terramirror.transparentTls" .) "auto") (not (has "SSL_CERT_DIR" $ownVariables)) }}
- { name: SSL_CERT_DIR, value: "/etc/ssl/certs:/terramirror" }
{{- end }}
{{- else }}
- { name: TF_CLI_CONFIG_FILE, value: /etc/terraform/terraformrc }
- { name: SSL_CERT_FILE, value: /etc/terraform/ca-bundle.pem }
{{- end }}
{{- end }}
