---
# Source: quorate/templates/network.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
  namespace: quorate
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: quorate}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
    - from:
        - namespaceSelector:
            matchLabels: {quorate-client: "true"}
        - podSelector:
            matchLabels: {quorate-client: "true"}
        # The pods of a chart that depends on this one.
        - podSelector:
            matchLabels: {app.kubernetes.io/instance: "quorate"}
      ports:
        - port: 7101

---
# Source: quorate/templates/nodes.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  namespace: quorate
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}

---
# Source: quorate/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-name
  namespace: quorate
  # Like the volumes, the name outlives the release.
  annotations: {helm.sh/resource-policy: keep}
data:
  name: "quorate"
  # A chart may depend on this one twice, under two aliases.
  chart: "quorate"
  open: "false"
---
# Source: quorate/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate
  namespace: quorate
data:
  # Each pod finds its node by its host name. A pod with an empty volume joins the others, and starts
  # a new cluster only together with all of them.
  config.toml: |
    [cluster]
    name = "quorate"
    secret_file = "peer.secret"
    join_listed = true

    [http]
    allowed_hosts = ["client", "client.quorate", "client.quorate.svc", "client.quorate.svc.cluster.local"]

    [metrics]
    address = "[::]:7301"

    [[node]]
    id = 1
    client = "[::]:7101"
    peer = "[::]:7201"
    client_advertise = "quorate-0.nodes.quorate.svc:7101"
    peer_advertise = "quorate-0.nodes.quorate.svc:7201"
    data_dir = "/var/lib/quorate"
    insecure_listen = true

    [[node]]
    id = 2
    client = "[::]:7101"
    peer = "[::]:7201"
    client_advertise = "quorate-1.nodes.quorate.svc:7101"
    peer_advertise = "quorate-1.nodes.quorate.svc:7201"
    data_dir = "/var/lib/quorate"
    insecure_listen = true

    [[node]]
    id = 3
    client = "[::]:7101"
    peer = "[::]:7201"
    client_advertise = "quorate-2.nodes.quorate.svc:7101"
    peer_advertise = "quorate-2.nodes.quorate.svc:7201"
    data_dir = "/var/lib/quorate"
    insecure_listen = true

---
# Source: quorate/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: nodes
  namespace: quorate
spec:
  ipFamilyPolicy: PreferDualStack
  clusterIP: None
  # The nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: client, port: 7101}
    - {name: peer, port: 7201}
---
# Source: quorate/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: client
  namespace: quorate
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: client, port: 7101}
    - {name: etcd, port: 2379, targetPort: 7101}

---
# Source: quorate/templates/nodes.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  namespace: quorate
spec:
  serviceName: nodes
  # Changing this number does not change the members: use `quorate member`.
  replicas: 3
  # The default waits for the first pod to be ready, which takes a quorum.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quorate}
      annotations: {}
    spec:
      automountServiceAccountToken: false
      # A service named quorate-node would set variables that Quorate reads as configuration.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - {"labelSelector":{"matchLabels":{"app.kubernetes.io/name":"quorate"}},"maxSkew":1,"topologyKey":"topology.kubernetes.io/zone","whenUnsatisfiable":"ScheduleAnyway"}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {"labelSelector":{"matchLabels":{"app.kubernetes.io/name":"quorate"}},"topologyKey":"kubernetes.io/hostname"}
      containers:
        - name: quorate
          image: "registry.example/quorate:VERSION"
          env:
            - {name: QUORATE_CONFIG, value: /etc/quorate/config.toml}
            - {name: "QUORATE__CLUSTER__FIRST_TOKEN_FILE", value: "/etc/quorate/admin.token"}
            - {name: "QUORATE__METRICS__ADDRESS", value: "127.0.0.1:7301"}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: [quorate, node]
          # Allows half an hour for loading the state and the log.
          startupProbe:
            httpGet: {path: /healthz, port: client, scheme: HTTP}
            periodSeconds: 2
            failureThreshold: 900
          # Fails if a thread stays stuck. It needs no leader: restarts would not bring back a lost quorum.
          livenessProbe:
            httpGet: {path: /healthz, port: client, scheme: HTTP}
            timeoutSeconds: 5
          # A learner is not ready, or the budget below would let a needed voter be evicted.
          readinessProbe:
            httpGet: {path: /voterz, port: client, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
          ports:
            - {name: client, containerPort: 7101}
            - {name: peer, containerPort: 7201}
            - {name: probes, containerPort: 7301}
          resources:
            requests:
              cpu: 250m
              memory: 1Gi
          volumeMounts:
            - {name: config, mountPath: /etc/quorate, readOnly: true}
            - {name: data, mountPath: /var/lib/quorate}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: quorate}
              - secret: {name: quorate}
        # A backup that passes a pipe is verified here.
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: "10Gi"}
