{{- if and .Values.gateway.enabled .Values.gateway.controller.enabled }}
{{- $controller := .Values.gateway.controller }}
{{- $labels := include "terramirror.labels" (list . (dict "app.kubernetes.io/name" "terramirror-gateway")) }}
# A separate namespace, because the gateway may change every Service in it.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ $controller.namespace }}
  annotations: { helm.sh/resource-policy: keep }
  labels: {{ include "terramirror.labels" (list . (dict "pod-security.kubernetes.io/enforce" "restricted")) }}
---
# The gateway stores its CA in this empty Secret, so it needs no permission to create Secrets.
apiVersion: v1
kind: Secret
metadata:
  {{- include "terramirror.plainMetadata" (list . "terramirror-gateway-authority" $controller.namespace) | nindent 2 }}
  annotations: { helm.sh/resource-policy: keep }
type: Opaque
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  {{- include "terramirror.plainMetadata" (list . .Values.gateway.className) | nindent 2 }}
spec:
  controllerName: terramirror.dev/gateway
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: terramirror-gateway
  namespace: {{ $controller.namespace }}
  labels: {{ $labels }}
spec:
  replicas: {{ $controller.replicas }}
  selector:
    matchLabels: { app.kubernetes.io/name: terramirror-gateway }
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      serviceAccountName: terramirror-gateway
      # Must exceed the preStop pause plus the 30 seconds that running downloads get to finish.
      terminationGracePeriodSeconds: 45
      enableServiceLinks: false
      {{- include "terramirror.fields" (pick .Values "imagePullSecrets") | indent 6 }}
      {{- include "terramirror.fields" (pick $controller "nodeSelector" "tolerations" "affinity" "priorityClassName") | indent 6 }}
      securityContext: {{ omit (include "terramirror.podSecurityContext" . | fromJson) "fsGroup" "fsGroupChangePolicy" | toJson }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: terramirror-gateway }
      containers:
        - name: gateway
          {{- include "terramirror.image" . | nindent 10 }}
          args:
            - gateway
            - --service-type={{ $controller.serviceType }}
            - --pod-label=app.kubernetes.io/name=terramirror-gateway
            # Generated certificates can cover this domain and its subdomains.
            - --certificate-domain={{ .Values.gateway.hostname }}
            # Anyone who can create a Gateway in a watched namespace gets such a certificate.
            - --watch-namespace={{ .Release.Namespace }}
            {{- range $controller.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: health, containerPort: 8081 }
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: health }
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # New connections still arrive until every node knows that the pod is stopping.
            preStop:
              sleep: { seconds: 5 }
          resources: {{ toJson $controller.resources }}
          securityContext: {{ include "terramirror.securityContext" . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "terramirror.plainMetadata" (list . "terramirror-gateway" $controller.namespace) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: terramirror-gateway }
{{- end }}
