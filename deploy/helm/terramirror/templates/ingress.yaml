{{- define "terramirror.nginxAnnotations" -}}
nginx.ingress.kubernetes.io/backend-protocol: {{ include "terramirror.scheme" . | upper }}
# The mirror sends nothing while it downloads and verifies an uncached archive.
nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
nginx.ingress.kubernetes.io/proxy-buffering: "off"
# The mirror limits git's requests itself.
nginx.ingress.kubernetes.io/proxy-body-size: "0"
{{- end }}

{{- if (.Values.ingress).enabled }}
{{- $ingress := .Values.ingress }}
{{- $publicPaths := list }}
{{- range include "terramirror.publicPaths" . | fromYamlArray }}
  {{- /* ingress-nginx rejects a dot in a path of the type Exact. */}}
  {{- $publicPaths = append $publicPaths (dict "path" .value "pathType" (ternary "ImplementationSpecific" "Prefix" (eq .type "Exact"))) }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "terramirror.metadata" (list . $ingress.labels) | nindent 2 }}
  annotations: {{ include "terramirror.merge" (list (include "terramirror.nginxAnnotations" . | fromYaml) $ingress.annotations) | fromJson | include "terramirror.strings" }}
spec:
  {{- include "terramirror.fields" (dict "ingressClassName" $ingress.className "tls" $ingress.tls) | indent 2 }}
  rules:
    {{- range $ingress.hosts }}
    {{- $rule := ternary (dict "host" .) . (kindIs "string" .) }}
    - host: {{ $rule.host | default "" | quote }}
      http:
        paths:
          {{- range $rule.paths | default $publicPaths }}
          {{- $path := ternary (dict "path" .) . (kindIs "string" .) }}
          - path: {{ quote $path.path }}
            pathType: {{ $path.pathType | default "Prefix" }}
            backend:
              service:
                name: {{ include "terramirror.name" $ }}
                port: { number: {{ include "terramirror.servicePort" $ }} }
          {{- end }}
    {{- end }}
{{- end }}
