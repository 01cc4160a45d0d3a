{{- if .Values.certManager.issuer }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  secretName: quorate-tls
  issuerRef: {name: {{ quote .Values.certManager.issuer }}, kind: {{ .Values.certManager.issuerKind }}}
  privateKey: {algorithm: ECDSA, size: 256}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.nodes.{{ .Release.Namespace }}.svc"
    - client
    - client.{{ .Release.Namespace }}
    - client.{{ .Release.Namespace }}.svc
    - client.{{ .Release.Namespace }}.svc.cluster.local
{{- end }}
