seed: /seed
# List git hosts, and any other registries, as on the exporting mirror.
#git: { github.com: { include: ["acme/*"] } }

# Only the runner can connect. The mirror writes the runner's configuration.
listen: { host: 127.0.0.1, tls: "off" }
clientConfigDir: /terramirror
dataDir: /data
log: { format: json }
