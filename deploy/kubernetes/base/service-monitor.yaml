# Trusts the CA that the mirror creates at its first start. Copy it into a ConfigMap once (docs/kubernetes.md):
#   kubectl -n ci exec deploy/terramirror -- cat /data/trust/ca.pem > ca.pem
#   kubectl -n ci create configmap terramirror-ca --from-file=ca.pem
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: terramirror
  labels: { app.kubernetes.io/name: terramirror }
spec:
  # The alerts in deploy/monitoring select job="terramirror".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: { app.kubernetes.io/name: terramirror }
  endpoints:
    - port: https
      # With `auth`, set `admin.listen.host: 0.0.0.0` in config.yaml, add a container port 8444 named admin, and replace
      # `port` with these lines. The token is from `terramirror token prometheus --role metrics`.
      #targetPort: admin
      #authorization:
      #  credentials: { name: terramirror-metrics, key: token }
      scheme: https
      path: /metrics
      tlsConfig:
        ca:
          configMap: { name: terramirror-ca, key: ca.pem }
        serverName: terramirror.ci.svc
