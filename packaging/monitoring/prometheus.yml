# An example for three nodes with TLS and tokens; see docs/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # One job per cluster. The alerts expect "quorate" in its name.
  - job_name: quorate
    static_configs:
      - targets: ['db1:7101', 'db2:7101', 'db3:7101']
    # Without TLS, remove `scheme` and `tls_config`.
    scheme: https
    tls_config:
      ca_file: quorate-ca.pem
    # Without tokens, remove `authorization`.
    authorization:
      credentials_file: quorate.token
