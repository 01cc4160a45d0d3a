# docs/operate/kubernetes.md has the steps for installing, scaling and restoring.

# The number of pods. Changing it does not change the members: use `quorate member` first.
size: 3
image: registry.example/quorate:VERSION
# Empty keeps the name of an existing installation, and gives a new one its own.
clusterName: ""
# Comes before the name of each object, and may be a template such as "{{ .Release.Name }}". Empty gives a
# namespace's first release none, and a later one its own name. It cannot be changed later.
prefix: ""
# all: the nodes and their services use IPv4, IPv6 or both, whichever the cluster has. ipv4: never IPv6.
# Empty keeps an existing installation on IPv4 alone, and gives a new one all.
listenOn: ""
# Makes the nodes' shared secret, the admin's token, and the token with which an empty pod joins. A
# peer.secret, admin.token or join.token in your own secret `quorate` takes precedence.
generateSecret: true
# false: each client needs a token. true: each pod that reaches the nodes may read, write and make itself
# admin, until you turn tokens on. null means false, but refuses to upgrade an installation that may be open.
open: null
# The quota follows the memory limit, or the machine's memory without one.
resources:
  requests: {cpu: 250m, memory: 1Gi}
storage:
  size: 10Gi
  # Empty for the default storage class.
  className: ""
# Keys of config.toml outside [[node]], such as storage.quota_bytes: "1000000000". Values are strings.
settings: {}
# The pods mount their volumes and start no node, so that a backup can be restored.
maintenance: false

# These apply to all pods.
imagePullSecrets: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# required: no machine ever gets two nodes, so a pod stays pending until there is a machine for it.
# For trials with too few machines: spread gives none a second node before each has one, and counts
# machines with a taint too. preferred lets the scheduler decide.
antiAffinity: required
# For the nodes. One without a labelSelector gets that of the nodes.
topologySpreadConstraints:
  - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}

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
  # Has sh, ls and cat, to read the backups during maintenance.
  toolsImage: docker.io/library/busybox:1.37

archive:
  # Runs `quorate backup follow` into s3://BUCKET/PATH. Empty for no archive.
  destination: ""
  # The name of a secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and other such variables.
  secret: ""
  # The name of your service account with an IAM role (eks.amazonaws.com/role-arn), instead of keys.
  serviceAccount: ""
  # The bucket's region. On EKS, set it here and not in the secret.
  region: ""
  keep: 7d
  # Public keys of age.
  encryptTo: []
  resources:
    requests: {cpu: 50m, memory: 128Mi}

monitoring:
  # Serves the metrics at port 7301, without a token. Creates a PodMonitor and the alerts, for the
  # Prometheus operator.
  enabled: false
  # The namespace from which Prometheus scrapes.
  namespace: monitoring
  # The labels by which that Prometheus selects its monitors and rules.
  labels: {}
