{{/* config.transparent.hosts in lower case, as a JSON list. */}}
{{- define "terramirror.transparentHosts" -}}
{{- $hosts := (.Values.config.transparent).hosts | default list }}
{{- ternary (list $hosts) $hosts (kindIs "string" $hosts) | toJson | lower | fromJsonArray | uniq | toJson }}
{{- end }}

{{/* A sidecar's clients connect to this port directly. Behind a Service, it need not be a privileged one. */}}
{{- define "terramirror.transparentPort" -}}
{{ ((.Values.config.transparent).listen).port | default (ternary 443 8445 (eq .Values.mode "sidecar")) | int }}
{{- end }}

{{/* `auto`, `off` or `files`. Empty without config.transparent. */}}
{{- define "terramirror.transparentTls" -}}
{{- with .Values.config.transparent }}
  {{- $tls := (.listen).tls }}
  {{- if kindIs "map" $tls }}files{{ else if has (toString $tls | lower) (list "off" "false") }}off{{ else }}auto{{ end }}
{{- end }}
{{- end }}

{{/* Some ingress controllers assume TLS on port 443, so plain HTTP gets port 80. */}}
{{- define "terramirror.transparentServicePort" -}}
{{ ternary 80 443 (eq (include "terramirror.transparentTls" .) "off") }}
{{- end }}

{{/* The origins as the mirror understands them, as a JSON list: with the defaults, and in lower case. */}}
{{- define "terramirror.servedOrigins" -}}
{{- $origins := include "terramirror.origins" . | fromJsonArray }}
{{- $inHouse := list }}
{{- $entries := .Values.config.origins }}
{{- range ternary $entries (list $entries) (kindIs "slice" $entries) }}
  {{- if kindIs "map" . }}
    {{- range $host, $origin := . }}{{ if hasKey ($origin | default dict) "filesystem" }}{{ $inHouse = append $inHouse $host }}{{ end }}{{ end }}
  {{- end }}
{{- end }}
{{- /* In-house origins add to the default registries. Only other registries replace them. */}}
{{- if eq (len $inHouse) (len $origins) }}{{ $origins = concat $origins (list "registry.terraform.io" "registry.opentofu.org") }}{{ end }}
{{- toJson $origins | lower | replace ":443\"" "\"" }}
{{- end }}

{{/* Not empty if cli.tfrc has a `host` block for an origin that is not served under its real name. */}}
{{- define "terramirror.needsHostBlocks" -}}
{{- $hosts := include "terramirror.transparentHosts" . | fromJsonArray }}
{{- range include "terramirror.servedOrigins" . | fromJsonArray }}
  {{- /* Clients accept no block for a wildcard, so cli.tfrc has none. */}}
  {{- if not (or (hasPrefix "*" .) (has . $hosts)) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The pod's hostAliases as JSON. In a sidecar's pod, they point the real names to the mirror. */}}
{{- define "terramirror.hostAliases" -}}
{{- $aliases := deepCopy (.Values.hostAliases | default list) }}
{{- if and .Values.config.transparent (eq .Values.mode "sidecar") }}
  {{- $hosts := include "terramirror.transparentHosts" . | fromJsonArray }}
  {{- /* Server-side apply rejects two entries with the same address. */}}
  {{- $loopback := dict }}
  {{- range $alias := $aliases }}
    {{- if eq $alias.ip "127.0.0.1" }}{{ $loopback = $alias }}{{ else }}
      {{- range $alias.hostnames }}
        {{- if has (lower .) $hosts }}
          {{- fail (printf "hostAliases points %s to %s instead of the sidecar: remove it from hostAliases or from config.transparent.hosts" . $alias.ip) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if not $loopback }}{{ $aliases = append $aliases (set $loopback "ip" "127.0.0.1") }}{{ end }}
  {{- $_ := set $loopback "hostnames" (concat ($loopback.hostnames | default list) $hosts | uniq) }}
{{- end }}
{{- toJson $aliases }}
{{- end }}

{{/* As JSON. It adds the sysctl for a low port. NET_BIND_SERVICE is not enough for a non-root user. */}}
{{- define "terramirror.mirrorPodSecurityContext" -}}
{{- $context := include "terramirror.podSecurityContext" . | fromJson }}
{{- $port := include "terramirror.transparentPort" . }}
{{- if and .Values.config.transparent (lt (int $port) 1024) }}
  {{- $name := "net.ipv4.ip_unprivileged_port_start" }}
  {{- $own := dict }}
  {{- range $context.sysctls }}{{ if eq (replace "/" "." .name) $name }}{{ $own = . }}{{ end }}{{ end }}
  {{- if not $own }}
    {{- $_ := set $context "sysctls" (append ($context.sysctls | default list) (dict "name" $name "value" $port)) }}
  {{- else if gt (int $own.value) (int $port) }}
    {{- fail (printf "the mirror cannot open port %s for config.transparent: remove %s from podSecurityContext.sysctls, or set it to at most %s" $port $name $port) }}
  {{- end }}
{{- end }}
{{- toJson $context }}
{{- end }}
