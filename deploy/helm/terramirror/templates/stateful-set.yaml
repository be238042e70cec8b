{{- if eq .Values.mode "sidecar" }}
{{- $set := .Values.sidecar }}
{{- $selector := dict "app.kubernetes.io/name" $set.name }}
{{- $volume := include "terramirror.unclaimedVolume" . }}
{{- /* The runner keeps its own user, so what a container can set goes on the mirror's container. */}}
{{- $podContext := include "terramirror.podSecurityContext" . | fromJson }}
{{- $user := pick $podContext "runAsUser" "runAsGroup" "runAsNonRoot" "seccompProfile" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "terramirror.plainMetadata" (list . $set.name .Release.Namespace) | nindent 2 }}
spec:
  serviceName: {{ $set.name }}
  replicas: {{ include "terramirror.firstSet" (list .Values.replicaCount $set.replicas) }}
  {{- if not (kindIs "invalid" .Values.revisionHistoryLimit) }}
  revisionHistoryLimit: {{ .Values.revisionHistoryLimit }}
  {{- end }}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      {{- include "terramirror.podMetadata" (list . $selector) | nindent 6 }}
    spec:
      {{- include "terramirror.podSettings" . | nindent 6 }}
      securityContext: {{ omit $podContext "runAsUser" "runAsGroup" "runAsNonRoot" "seccompProfile" | toJson }}
      initContainers:
        {{- include "terramirror.items" (list .Values.extraInitContainers) | indent 8 }}
        # restartPolicy makes the mirror a sidecar: the runner starts once the mirror is ready, and the mirror stops last.
        - name: terramirror
          restartPolicy: Always
          {{- include "terramirror.container" . | nindent 10 }}
          securityContext: {{ mergeOverwrite $user (include "terramirror.securityContext" . | fromJson) | toJson }}
          {{- include "terramirror.fields" (dict "env" .Values.extraEnv "envFrom" .Values.extraEnvFrom "lifecycle" .Values.lifecycle) | indent 10 }}
          volumeMounts:
            - { name: terramirror-data, mountPath: /data{{ with .Values.persistence.subPath }}, subPath: {{ quote . }}{{ end }} }
            - { name: terramirror-config, mountPath: /etc/terramirror, readOnly: true }
            - { name: terramirror-tmp, mountPath: /tmp }
            {{- include "terramirror.items" (list .Values.volumeMounts .Values.extraVolumeMounts) | indent 12 }}
      containers:
        - {{ omit $set.runner "env" "volumeMounts" | toYaml | indent 10 | trim }}
          env:
            - { name: TF_CLI_CONFIG_FILE, value: /etc/terraform/terraformrc }
            - { name: SSL_CERT_FILE, value: /etc/terraform/ca-bundle.pem }
            {{- include "terramirror.items" (list $set.runner.env) | indent 12 }}
          volumeMounts:
            - { name: terramirror-config, mountPath: /etc/terraform/terraformrc, subPath: terraformrc, readOnly: true }
            # Mount only this file, because the mirror's private keys are in the same directory.
            - name: terramirror-data
              mountPath: /etc/terraform/ca-bundle.pem
              subPath: {{ with .Values.persistence.subPath }}{{ . }}/{{ end }}state/tls/ca-bundle.pem
              readOnly: true
            {{- include "terramirror.items" (list $set.runner.volumeMounts) | indent 12 }}
        {{- include "terramirror.items" (list .Values.extraContainers) | indent 8 }}
      volumes:
        {{- with $volume }}
        - name: terramirror-data
          {{ . }}
        {{- end }}
        - name: terramirror-config
          configMap: { name: {{ include "terramirror.configMapName" . }} }
        - name: terramirror-tmp
          emptyDir: { medium: Memory, sizeLimit: 32Mi }
        {{- include "terramirror.items" (list .Values.volumes .Values.extraVolumes) | indent 8 }}
  {{- if not $volume }}
  volumeClaimTemplates:
    # No labels: a StatefulSet cannot change its claim templates.
    - metadata:
        name: terramirror-data
        {{- include "terramirror.fields" (pick .Values.persistence "annotations") | indent 8 }}
      spec:
        {{- include "terramirror.claim" . | nindent 8 }}
  {{- end }}
{{- end }}
