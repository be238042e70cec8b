seed: /seed
# Recommended: copies only the archives that the job installs. Damage then fails the init, not the start.
#seedInPlace: true
# Accepts only exports that one of these public keys signed. Add the file to configMapGenerator in kustomization.yaml.
#trustedExportKeys: [./export-keys.asc]
# List git hosts, and any other registries, as on the exporting mirror.
#git: { github.com: { include: ["acme/*"] } }

# Only the runner can connect. The mirror writes the runner's configuration.
listen: { host: 127.0.0.1, tls: "off" }
clientConfigDir: /terramirror
dataDir: /data
log: { format: json }
