apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "terramirror.plainMetadata" (list . (include "terramirror.configMapName" .) .Release.Namespace) | nindent 2 }}
data:
  # The end marker tells the mirror that the file is complete, so a reload may remove `auth` or `policy`.
  config.yaml: |
    {{- include "terramirror.config" . | nindent 4 }}
    ...
  {{- if and (eq .Values.mode "sidecar") (not (include "terramirror.isPrivate" .)) }}
  terraformrc: |
    provider_installation {
      network_mirror {
        url = "https://localhost:{{ (.Values.config.listen).port | default 8443 | int }}/providers{{ if eq (toString (.Values.config.archives).uncompressed) "true" }}-uncompressed{{ end }}/"
      }
      direct { exclude = ["*/*/*"] }
    }
  {{- end }}
