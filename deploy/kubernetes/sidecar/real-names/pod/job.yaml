apiVersion: batch/v1
kind: Job
metadata:
  name: terraform-runner
spec:
  template:
    spec:
      hostAliases:
        # Must match transparent.hosts in config.yaml.
        - ip: 127.0.0.1
          hostnames: [registry.terraform.io, registry.opentofu.org]
      securityContext:
        sysctls:
          # Lets the mirror open port 443 without root.
          - { name: net.ipv4.ip_unprivileged_port_start, value: "443" }
      containers:
        - name: runner
          env:
            # The runner keeps its own CLI configuration. Remove this line if transparent.hosts lacks an origin.
            - { name: TF_CLI_CONFIG_FILE, $patch: delete }
            - { name: SSL_CERT_DIR, value: "/etc/ssl/certs:/terramirror" }
