# docs/packages.md has the steps for installing, scaling, replacing a volume and restoring.

# The number of pods. Changing it does not change the members: use `quorate member` first.
size: 3
image: registry.example/quorate:VERSION
# The quota follows the memory limit, or the machine's memory without one.
resources:
  requests: {cpu: 500m, memory: 1Gi}
storage:
  size: 10Gi
  # Empty for the default storage class.
  className: ""
# Keys of config.toml outside [[node]], such as storage.quota_bytes: "1000000000". Values are strings.
settings: {}
# The pods mount their volumes and start no node, so that a backup can be restored.
maintenance: false

certManager:
  # With a name, all connections use TLS. The issuer must put its CA in ca.crt, and sign for nobody
  # else under this namespace's names.
  issuer: ""
  issuerKind: Issuer

backup:
  # A cron schedule, such as "0 3 * * *". Empty for no backups.
  schedule: ""
  keepDays: 7
  size: 50Gi
  className: ""

monitoring:
  # Creates a PodMonitor and the alerts, for the Prometheus operator.
  enabled: false
  # The namespace from which Prometheus scrapes.
  namespace: monitoring
  # The labels by which that Prometheus selects its monitors and rules.
  labels: {}
