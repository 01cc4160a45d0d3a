# Three nodes, Prometheus and Grafana on one machine, without TLS or tokens. Needs Compose 2.23.1 or later.
name: quorate

x-node: &node
  image: quorate
  pull_policy: never
  # The quota follows this limit.
  mem_limit: 256m
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped

services:
  db1:
    <<: *node
    hostname: db1
    volumes: ["./config.toml:/etc/quorate/config.toml:ro", "db1:/var/lib/quorate"]
  db2:
    <<: *node
    hostname: db2
    volumes: ["./config.toml:/etc/quorate/config.toml:ro", "db2:/var/lib/quorate"]
  db3:
    <<: *node
    hostname: db3
    volumes: ["./config.toml:/etc/quorate/config.toml:ro", "db3:/var/lib/quorate"]
  prometheus:
    image: docker.io/prom/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["../monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro"]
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
