{{/* `https`, or `http` if a proxy terminates TLS. It is also the name of the mirror's port. */}}
{{- define "terramirror.scheme" -}}
{{ ternary "http" "https" (has ((.Values.config.listen).tls | toString | lower) (list "off" "false")) }}
{{- end }}

{{- define "terramirror.servicePort" -}}
{{ .Values.service.port | default 8443 | int }}
{{- end }}

{{/* Takes a host or a URL. Returns its name or address in lower case. `urlParse` would fail on a placeholder. */}}
{{- define "terramirror.hostname" -}}
{{ regexReplaceAll "^(?:[a-z]+://)?(?:[^/]*@)?([^/]*?)[.]?(?::[0-9]+)?(?:/.*)?$" (lower .) "${1}" }}
{{- end }}

{{/* Takes a name or an address. Not empty if only the pod itself can connect to it. */}}
{{- define "terramirror.isLoopback" -}}
{{- if regexMatch "^(127([.][0-9]+){3}|::1|(.*[.])?localhost)$" (toString . | trimAll "[]" | lower) }}true{{ end }}
{{- end }}

{{/* Not empty if the admin API listens on the pod's address. */}}
{{- define "terramirror.opensAdminListener" -}}
{{ if or .Values.serviceMonitor.tokenSecretName (.Values.service).adminPort }}true{{ end }}
{{- end }}

{{/* The name under which an Ingress or a Gateway publishes the mirror. Empty if there is none, or only wildcards. */}}
{{- define "terramirror.publicHost" -}}
{{- $hosts := list }}
{{- if and .Values.gateway.enabled (ne (toString .Values.gateway.publicUrl) "false") }}{{ $hosts = list .Values.gateway.hostname }}{{ end }}
{{- if (.Values.httpRoute).enabled }}{{ $hosts = concat $hosts (.Values.httpRoute.hostnames | default list) }}{{ end }}
{{- if (.Values.ingress).enabled }}
  {{- range .Values.ingress.hosts }}
    {{- if kindIs "string" . }}{{ $hosts = append $hosts . }}{{ else }}{{ $hosts = append $hosts .host }}{{ end }}
  {{- end }}
{{- end }}
{{- $names := list }}
{{- range compact $hosts }}{{ if not (contains "*" .) }}{{ $names = append $names . }}{{ end }}{{ end }}
{{- first $names | default "" }}
{{- end }}

{{/* The hosts and patterns of config.origins, as a JSON list. */}}
{{- define "terramirror.origins" -}}
{{- $origins := .Values.config.origins | default (list "registry.terraform.io" "registry.opentofu.org") }}
{{- $hosts := list }}
{{- /* A host, a map by host, or a list of both. */}}
{{- range ternary $origins (list $origins) (kindIs "slice" $origins) }}
  {{- if kindIs "map" . }}{{ $hosts = concat $hosts (keys . | sortAlpha) }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
{{- end }}
{{- toJson $hosts }}
{{- end }}

{{/* The HTTPRoute paths that clients need, as a YAML list. /metrics and the probes stay inside the cluster. */}}
{{- define "terramirror.publicPaths" -}}
- { type: Exact, value: /.well-known/terraform.json }
# Discovery for tools that take one registry URL.
{{- range include "terramirror.origins" . | fromJsonArray }}
{{- if not (regexMatch "[*$]" .) }}
- { type: Exact, value: "/{{ . }}/.well-known/terraform.json" }
{{- end }}
{{- end }}
- { type: PathPrefix, value: /providers/ }
- { type: PathPrefix, value: /providers-uncompressed/ }
- { type: PathPrefix, value: /v1/ }
- { type: PathPrefix, value: /git/ }
- { type: PathPrefix, value: /releases/ }
- { type: Exact, value: /install.sh }
- { type: PathPrefix, value: /install/ }
# The same protocols with a token in the path.
- { type: PathPrefix, value: /t/ }
{{- end }}
