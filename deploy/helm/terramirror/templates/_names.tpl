{{/* The name of the Service and of most other objects. It leaves room for suffixes. */}}
{{- define "terramirror.name" -}}
{{- $chart := .Values.nameOverride | default "terramirror" }}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) }}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "terramirror.host" -}}
{{ include "terramirror.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "terramirror.configMapName" -}}
{{ include "terramirror.name" . }}{{ if eq .Values.mode "sidecar" }}-sidecar{{ end }}
{{- end }}

{{- define "terramirror.backendCaName" -}}
{{ .Values.gateway.backendCaConfigMapName | default (printf "%s-backend-ca" (include "terramirror.name" .)) }}
{{- end }}

{{/* The mirror's service account as JSON: `create`, `annotations`, and `name`, which is empty for the default. */}}
{{- define "terramirror.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $isFleet := eq .Values.mode "fleet" }}
{{- $name := $account.name | default (ternary .Values.sidecar.serviceAccountName "" (eq .Values.mode "sidecar")) }}
{{- $annotations := merge dict ($account.annotations | default dict) (and $isFleet .Values.fleet.serviceAccountAnnotations | default dict) }}
{{- $isNeeded := or (not (empty $annotations)) (and $isFleet (empty $name)) }}
{{- $create := eq (include "terramirror.firstSet" (list $account.create $isNeeded)) "true" }}
{{- dict "create" $create "annotations" $annotations "name" ($name | default (ternary (include "terramirror.name" .) "" $create)) | toJson }}
{{- end }}

{{/* The image fields of a container. */}}
{{- define "terramirror.image" -}}
{{- $image := .Values.image }}
{{- $repository := required "set image.repository to where you pushed the image" $image.repository }}
{{- $tag := $image.tag | default .Chart.AppVersion | toJson | trimAll "\"" -}}
image: "{{ with $image.registry }}{{ . }}/{{ end }}{{ $repository }}:{{ $tag }}{{ with $image.digest }}@{{ . }}{{ end }}"
{{- include "terramirror.fields" (dict "imagePullPolicy" $image.pullPolicy) }}
{{- end }}

{{/* The labels that select the mirror's pods, as JSON. A Deployment cannot change them. */}}
{{- define "terramirror.selector" -}}
{{ dict "app.kubernetes.io/name" "terramirror" "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{/* Takes a list of the root and maps of labels, of which the first wins. Returns them with commonLabels, as JSON. */}}
{{- define "terramirror.labels" -}}
{{- $labels := dict }}
{{- range append (rest .) (first .).Values.commonLabels }}{{ $labels = merge $labels (. | default dict) }}{{ end }}
{{- include "terramirror.strings" $labels }}
{{- end }}

{{/* Takes a list of the root and, optionally, more labels. Returns an object's name, namespace and labels. */}}
{{- define "terramirror.metadata" -}}
{{- $root := first . -}}
name: {{ include "terramirror.name" $root }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{ include "terramirror.labels" (concat (list $root (include "terramirror.selector" $root | fromJson)) (rest .)) }}
{{- end }}

{{/* Takes a list of the root, a name and, optionally, a namespace. Returns metadata with only commonLabels. */}}
{{- define "terramirror.plainMetadata" -}}
name: {{ index . 1 }}
{{- include "terramirror.fields" (dict "namespace" (slice . 2 | first) "labels" (first .).Values.commonLabels) }}
{{- end }}
