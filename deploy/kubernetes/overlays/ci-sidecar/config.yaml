# Listens on all addresses, because probes come from outside the pod. The runner uses https://localhost:8443/.
listen: { host: 0.0.0.0, dualStack: true }
dataDir: /data
log: { format: json }
