{{/*
The mirror's rule for when it needs `auth` (src/config/open-access.ts). Each template takes the merged configuration,
unless it says otherwise. Only the mirror can resolve a placeholder, so the chart assumes the value that passes.
*/}}

{{/* Not empty if clients authenticate. An empty `auth` is a section too. Helm reads an unquoted `off` as false. */}}
{{- define "terramirror.hasAuth" -}}
{{- if and (hasKey . "auth") (not (has (kindOf .auth) (list "string" "bool"))) }}true{{ end }}
{{- end }}

{{/* Not empty if other machines can reach the mirror. */}}
{{- define "terramirror.isReachable" -}}
{{- range compact (list (.listen).host ((.transparent).listen).host (include "terramirror.hostname" (.publicUrl | default ""))) }}
  {{- if not (or (include "terramirror.isLoopback" .) (contains "${" .)) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The origins and git hosts that may have private items, as a JSON list. */}}
{{- define "terramirror.privateSources" -}}
{{- $sources := list }}
{{- $withCredentials := list }}
{{- range $host, $entry := include "terramirror.hostMap" .hosts | fromJson }}
  {{- if or $entry.token $entry.basic $entry.sshKeyFile }}
    {{- $withCredentials = append $withCredentials (include "terramirror.hostname" $host) }}
  {{- end }}
{{- end }}
{{- range $host, $origin := include "terramirror.hostMap" (.origins | default (list "registry.terraform.io" "registry.opentofu.org")) | fromJson }}
  {{- $isPublic := regexMatch "^registry[.](terraform[.]io|opentofu[.]org)[.]?(:443)?/?$" (lower $host) }}
  {{- if or (not $isPublic) $origin.filesystem $origin.token (include "terramirror.isTrue" $origin.useHostCredentials) }}
    {{- $sources = append $sources $host }}
  {{- end }}
  {{- range compact (concat (list $host $origin.networkMirror) (values ($origin.services | default dict))) }}
    {{- if has (include "terramirror.hostname" .) $withCredentials }}{{ $sources = append $sources $host }}{{ end }}
  {{- end }}
{{- end }}
{{- $isCopy := or .parent .seed (eq (toString .mode | lower) "sealed") }}
{{- range $host, $git := include "terramirror.hostMap" .git | fromJson }}
  {{- $hasPrivateAddress := or $git.address (include "terramirror.isTrue" $git.allowPrivateAddresses) }}
  {{- $hasCredentials := has (include "terramirror.hostname" ($git.url | default $host)) $withCredentials }}
  {{- if or $isCopy $hasPrivateAddress $hasCredentials }}{{ $sources = append $sources $host }}{{ end }}
{{- end }}
{{- uniq $sources | toJson }}
{{- end }}
