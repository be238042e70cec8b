# Put ca.pem and token into this directory. User 65532 must be able to read them.
parent:
  url: https://mirror.example.com:8443/
  caFile: ./ca.pem
  tokenFile: ./token
# List git hosts, and any other registries, as on the central mirror.
#git: { github.com: { include: ["acme/*"] } }
# The cache outlives each run, and its volume has no size of its own.
archives: { maxSize: 45GB, minFree: 1GB }

# Only the runner can connect. The mirror writes the runner's configuration.
listen: { host: 127.0.0.1, tls: "off" }
clientConfigDir: /terramirror
dataDir: /data
log: { format: json }
