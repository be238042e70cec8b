{{- define "terramirror.publicRule" -}}
matches:
  {{- range include "terramirror.publicPaths" . | fromYamlArray }}
  - path: {{ toJson . }}
  {{- end }}
filters:
  # Without this filter, an unknown path would show browsers the mirror's page, which lists the origins.
  - type: RequestHeaderModifier
    requestHeaderModifier:
      set:
        - { name: Accept, value: application/json }
{{- end }}

{{- if or .Values.gateway.enabled (.Values.httpRoute).enabled }}
{{- $name := include "terramirror.name" . }}
{{- $metadata := include "terramirror.plainMetadata" (list . $name .Release.Namespace) }}
{{- $route := ternary (dict "parentRefs" (list (dict "name" $name "sectionName" "https"))) .Values.httpRoute (not (.Values.httpRoute).enabled) }}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  {{- $metadata | nindent 2 }}
  {{- include "terramirror.fields" (pick $route "annotations") | indent 2 }}
spec:
  {{- include "terramirror.fields" (pick $route "parentRefs" "hostnames") | indent 2 }}
  rules:
    {{- range $route.rules | default (list (include "terramirror.publicRule" . | fromYaml)) }}
    - backendRefs:
        - { name: {{ $name }}, port: {{ include "terramirror.servicePort" $ }} }
      {{- /* An uncached archive can take minutes, and some gateways time out after 15 seconds by default. */}}
      {{- include "terramirror.fields" (merge (omit . "backendRefs") (dict "timeouts" (dict "request" "0s"))) | indent 6 }}
    {{- end }}
{{- if eq (include "terramirror.scheme" .) "https" }}
---
# The gateway connects to the mirror with TLS and verifies its certificate.
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  {{- $metadata | nindent 2 }}
spec:
  targetRefs:
    - { group: "", kind: Service, name: {{ $name }} }
  validation:
    hostname: {{ include "terramirror.host" . }}
    caCertificateRefs:
      # Create this ConfigMap yourself, with the mirror's /data/trust/ca.pem under the key ca.crt.
      - { group: "", kind: ConfigMap, name: {{ include "terramirror.backendCaName" . }} }
{{- end }}
{{- end }}
