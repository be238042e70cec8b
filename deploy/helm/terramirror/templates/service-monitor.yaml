{{- if .Values.serviceMonitor.enabled }}
{{- $monitor := .Values.serviceMonitor }}
{{- $scheme := include "terramirror.scheme" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "terramirror.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "terramirror.labels" (list . $monitor.labels (include "terramirror.selector" . | fromJson)) }}
spec:
  # The alerts in deploy/monitoring select job="terramirror".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{ include "terramirror.selector" . }}
  endpoints:
    - scheme: {{ $scheme }}
      path: /metrics
      {{- include "terramirror.fields" (pick $monitor "interval" "scrapeTimeout" "relabelings" "metricRelabelings") | indent 6 }}
      {{- with $monitor.tokenSecretName }}
      targetPort: admin
      authorization:
        credentials: { name: {{ quote . }}, key: token }
      {{- else }}
      port: {{ $scheme }}
      {{- end }}
      {{- if eq $scheme "https" }}
      tlsConfig:
        ca:
          configMap:
            name: {{ $monitor.caConfigMapName | default (printf "%s-ca" (include "terramirror.name" .)) }}
            key: ca.pem
        serverName: {{ include "terramirror.host" . }}
      {{- end }}
{{- end }}
