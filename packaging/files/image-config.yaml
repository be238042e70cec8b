# The image's default configuration. If you mount your own /etc/terramirror/config.yaml, keep these two settings.
listen: { host: "::" }
dataDir: /data
