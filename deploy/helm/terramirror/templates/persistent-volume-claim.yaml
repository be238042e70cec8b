{{- if and (eq .Values.mode "standalone") (not (include "terramirror.unclaimedVolume" .)) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "terramirror.metadata" (list .) | nindent 2 }}
  # The claim contains the cached archives and the CA that clients trust.
  annotations: {{ include "terramirror.merge" (list (dict "helm.sh/resource-policy" "keep") .Values.persistence.annotations) | fromJson | include "terramirror.strings" }}
spec:
  {{- include "terramirror.claim" . | nindent 2 }}
{{- end }}
