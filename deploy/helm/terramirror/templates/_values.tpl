{{/*
`helm upgrade --reuse-values` ignores the defaults of values that a release does not have yet. So templates read
sections as `(.Values.section).key`, and supply the defaults that matter themselves.
*/}}

{{/* Takes a list of a map and a map of overrides. Returns them merged as JSON, without the keys that are null. */}}
{{- define "terramirror.merge" -}}
{{- $merged := mergeOverwrite (deepCopy (first .)) (deepCopy (last . | default dict)) }}
{{- range $key, $value := $merged }}
  {{- if kindIs "invalid" $value }}{{ $_ := unset $merged $key }}{{ end }}
{{- end }}
{{- toJson $merged }}
{{- end }}

{{/* Takes a list of the root, a value's name and its defaults. Returns them merged, or null if the value is null. */}}
{{- define "terramirror.override" -}}
{{- $values := (first .).Values }}
{{- $name := index . 1 }}
{{- if and (hasKey $values $name) (kindIs "invalid" (get $values $name)) }}null
{{- else }}{{ include "terramirror.merge" (list (last .) (get $values $name)) }}
{{- end }}
{{- end }}

{{/* Takes labels or annotations. Returns them as JSON with strings, which Kubernetes requires, and without nulls. */}}
{{- define "terramirror.strings" -}}
{{- $strings := dict }}
{{- range $key, $value := . }}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := set $strings $key (ternary $value (toJson $value) (kindIs "string" $value)) }}{{ end }}
{{- end }}
{{- toJson $strings }}
{{- end }}

{{/* Takes a map. Returns its entries as lines of YAML, without those that are empty. Secrets may be given by name. */}}
{{- define "terramirror.fields" -}}
{{- range $key, $value := . }}
{{- if and $value (has $key (list "annotations" "labels" "nodeSelector")) }}
{{ $key }}: {{ include "terramirror.strings" $value }}
{{- else if and $value (eq $key "imagePullSecrets") }}
{{ $key }}: [{{ range $value }}{{ ternary (dict "name" .) . (kindIs "string" .) | toJson }}, {{ end }}]
{{- else if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a list. Returns the first item that is not null, as JSON. Unlike `default`, it keeps 0 and false. */}}
{{- define "terramirror.firstSet" -}}
{{- $found := list }}
{{- range . }}{{ if not (kindIs "invalid" .) }}{{ $found = append $found . }}{{ end }}{{ end }}
{{- first $found | toJson }}
{{- end }}

{{/* Takes a Kubernetes quantity. Returns it in Gi. */}}
{{- define "terramirror.gibibytes" -}}
{{- $text := toString . }}
{{- $number := regexFind "^[0-9.]+([eE]\\+?[0-9]+)?" $text }}
{{- $unit := trimPrefix $number $text }}
{{- $bytes := float64 $number }}
{{- range until (get (dict "k" 1 "m" 2 "g" 3 "t" 4 "p" 5 "e" 6) (trunc 1 $unit | lower) | int) }}
  {{- $bytes = mulf $bytes (ternary 1024 1000 (hasSuffix "i" $unit)) }}
{{- end }}
{{- divf $bytes 1073741824 }}
{{- end }}

{{/* Takes a number. Returns it as a size in GB, without an exponent. */}}
{{- define "terramirror.gigabytes" -}}
{{ regexReplaceAll "\\.?0*$" (printf "%.6f" .) "" }}GB
{{- end }}

{{/* Takes a list of lists, which may be null. Returns all their items as lines of YAML. */}}
{{- define "terramirror.items" -}}
{{- range . }}{{ range . }}
- {{ toJson . }}
{{- end }}{{ end }}
{{- end }}

{{/* Takes a setting of the mirror. Not empty if the mirror reads it as true. */}}
{{- define "terramirror.isTrue" -}}
{{- if has (toString . | lower) (list "true" "yes" "on") }}true{{ end }}
{{- end }}

{{/* Takes a host, a map by host, or a list of both. Returns a map from host to settings, as JSON. */}}
{{- define "terramirror.hostMap" -}}
{{- $map := dict }}
{{- range compact (ternary . (list .) (kindIs "slice" .)) }}
  {{- range $host, $settings := ternary . (dict (toString .) nil) (kindIs "map" .) }}
    {{- $_ := set $map $host ($settings | default dict) }}
  {{- end }}
{{- end }}
{{- toJson $map }}
{{- end }}
