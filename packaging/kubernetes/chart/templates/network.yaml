{{- $prefix := include "quorate.prefix" . }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: {{ $prefix }}quorate}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ $prefix }}quorate}
    - from:
        - namespaceSelector:
            matchLabels: {quorate-client: "true"}
        - podSelector:
            matchLabels: {quorate-client: "true"}
        # The pods of a chart that depends on this one.
        - podSelector:
            matchLabels: {app.kubernetes.io/instance: {{ quote .Release.Name }}}
        {{- if or .Values.backup.schedule (.Values.archive).destination }}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ $prefix }}quorate-backup}
        {{- end }}
      ports:
        - port: 7101
    {{- if .Values.monitoring.enabled }}
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ quote .Values.monitoring.namespace }}}
      ports:
        - port: 7301
    {{- end }}
