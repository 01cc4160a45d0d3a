# Three nodes, Prometheus and Grafana on one machine, with tokens but without TLS. Needs Compose 2.23.1 or later.
name: quorate

x-node: &node
  image: quorate
  pull_policy: never
  # The quota follows this limit.
  mem_limit: 256m
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  depends_on: &after-secrets
    secrets: {condition: service_completed_successfully}

services:
  # Creates the secrets at the first start. The nodes' image has no shell.
  secrets:
    image: docker.io/library/busybox:1.37
    # A node accepts a secret that only root and the node's group may read.
    user: "0:10001"
    cap_drop: [ALL]
    network_mode: none
    volumes: ["secrets:/secrets", "monitor:/monitor"]
    command:
      - sh
      - -ec
      - |
        cd /secrets
        umask 027
        for file in peer.secret admin.token join.token; do
          [ -s $$file ] || echo "qt_$$(od -An -v -tx1 -N32 /dev/urandom | tr -d ' \n')" >$$file
        done
        # The nodes mount the real file here.
        : >>config.toml
        # This token has the role `monitor`, and is the only one that Prometheus sees.
        umask 022
        cat join.token >/monitor/token
  db1:
    <<: *node
    hostname: db1
    volumes: ["secrets:/etc/quorate:ro", "./config.toml:/etc/quorate/config.toml:ro", "db1:/var/lib/quorate"]
  db2:
    <<: *node
    hostname: db2
    volumes: ["secrets:/etc/quorate:ro", "./config.toml:/etc/quorate/config.toml:ro", "db2:/var/lib/quorate"]
  db3:
    <<: *node
    hostname: db3
    volumes: ["secrets:/etc/quorate:ro", "./config.toml:/etc/quorate/config.toml:ro", "db3:/var/lib/quorate"]
  prometheus:
    image: docker.io/prom/prometheus
    ports: ["127.0.0.1:9090:9090"]
    depends_on: *after-secrets
    volumes: ["../monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro", "monitor:/monitor:ro"]
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yml}
  grafana:
    image: docker.io/grafana/grafana
    ports: ["127.0.0.1:3000:3000"]
    volumes: ["../monitoring/dashboard.json:/dashboards/quorate.json:ro"]
    configs:
      - {source: datasources, target: /etc/grafana/provisioning/datasources/quorate.yaml}
      - {source: dashboards, target: /etc/grafana/provisioning/dashboards/quorate.yaml}

volumes:
  secrets:
  monitor:
  db1:
  db2:
  db3:

configs:
  prometheus:
    content: |
      global: {scrape_interval: 15s, evaluation_interval: 15s}
      rule_files: [alerts.yml]
      scrape_configs:
        - job_name: quorate
          authorization: {credentials_file: /monitor/token}
          static_configs:
            - targets: ["db1:7101", "db2:7101", "db3:7101"]
  datasources:
    content: |
      apiVersion: 1
      datasources:
        - {name: Prometheus, type: prometheus, access: proxy, url: "http://prometheus:9090", isDefault: true}
  dashboards:
    content: |
      apiVersion: 1
      providers:
        - {name: quorate, type: file, options: {path: /dashboards}}
