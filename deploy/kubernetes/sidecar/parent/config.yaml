parent:
  url: https://mirror.example.com:8443/
  caFile: /etc/terramirror-parent/ca.pem
  tokenFile: /etc/terramirror-parent/token
# List git hosts, and any other registries, as on the central mirror.
#git: { github.com: { include: ["acme/*"] } }
# Beside a long-lived runner, keep the cache below the size of its volume.
#archives: { maxSize: 45GB }

# Only the runner can connect. The mirror writes the runner's configuration.
listen: { host: 127.0.0.1, tls: "off" }
clientConfigDir: /terramirror
dataDir: /data
log: { format: json }
