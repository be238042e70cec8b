# The image's default configuration. Keep these two settings in your own config.yaml, and mount its directory
# at /etc/terramirror.
listen: { host: "::" }
dataDir: /data
