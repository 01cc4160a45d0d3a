{{- $prefix := include "quorate.prefix" . }}
{{- if .Values.certManager.issuer }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  secretName: {{ $prefix }}quorate-tls
  issuerRef: {name: {{ quote .Values.certManager.issuer }}, kind: {{ .Values.certManager.issuerKind }}}
  privateKey: {algorithm: ECDSA, size: 256}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.{{ $prefix }}nodes.{{ .Release.Namespace }}.svc"
    - {{ $prefix }}client
    - {{ $prefix }}client.{{ .Release.Namespace }}
    - {{ $prefix }}client.{{ .Release.Namespace }}.svc
    - {{ $prefix }}client.{{ .Release.Namespace }}.svc.cluster.local
{{- end }}
