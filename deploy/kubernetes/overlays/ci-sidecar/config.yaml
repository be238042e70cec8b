# Only the runner can connect. It uses https://localhost:8443/.
listen: { host: 127.0.0.1 }
dataDir: /data
log: { format: json }
