{{- $prefix := include "quorate.prefix" . }}
{{- $namespace := .Release.Namespace }}
{{- $service := printf "%sclient.%s" $prefix $namespace }}
{{- $name := include "quorate.clusterName" . }}
{{- $wildcard := include "quorate.wildcard" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $prefix }}quorate-name
  namespace: {{ $namespace }}
  # Like the volumes, the name outlives the release.
  annotations: {helm.sh/resource-policy: keep}
data:
  name: {{ quote $name }}
  # A chart may depend on this one twice, under two aliases.
  chart: {{ quote .Chart.Name }}
  open: {{ include "quorate.isOpen" . | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
data:
  # Each pod finds its node by its host name. A pod with an empty volume joins the others, and starts
  # a new cluster only together with all of them.
  config.toml: |
    [cluster]
    name = {{ quote $name }}
    secret_file = "peer.secret"
    join_listed = true

    [http]
    allowed_hosts = ["{{ $prefix }}client", "{{ $service }}", "{{ $service }}.svc", "{{ $service }}.svc.cluster.local"]

    [metrics]
    address = "{{ $wildcard }}:7301"
    {{- if .Values.certManager.issuer }}

    [tls]
    mode = "require"
    ca = "ca.crt"
    client_cert = "tls.crt"
    client_key = "tls.key"
    peer_cert = "tls.crt"
    peer_key = "tls.key"
    peer_identity = "host"
    {{- end }}
    {{- range until (int .Values.size) }}

    [[node]]
    id = {{ add1 . }}
    client = "{{ $wildcard }}:7101"
    peer = "{{ $wildcard }}:7201"
    client_advertise = "{{ $prefix }}quorate-{{ . }}.{{ $prefix }}nodes.{{ $namespace }}.svc:7101"
    peer_advertise = "{{ $prefix }}quorate-{{ . }}.{{ $prefix }}nodes.{{ $namespace }}.svc:7201"
    data_dir = "/var/lib/quorate"
    {{- if not $.Values.certManager.issuer }}
    insecure_listen = true
    {{- end }}
    {{- end }}
