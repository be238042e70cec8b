# How Prometheus scrapes a mirror: copy the job into your own prometheus.yml. The alerts expect the name "terramirror".
rule_files:
  - terramirror.rules.yaml
scrape_configs:
  - job_name: terramirror
    scheme: https
    metrics_path: /metrics
    # With `auth`, metrics are only on the admin listener: change the port below to 8444, and send a token from
    # `terramirror token prometheus --role metrics`. That role can read nothing else.
    #authorization: { credentials_file: /etc/prometheus/terramirror-token }
    tls_config:
      # The CA that `tls: auto` creates: trust/ca.pem in dataDir. Not needed with your own certificate.
      ca_file: /etc/prometheus/terramirror-ca.pem
    static_configs:
      # A name that is in the certificate: see listen.tls.names.
      - targets: ["mirror.example.com:8443"]
