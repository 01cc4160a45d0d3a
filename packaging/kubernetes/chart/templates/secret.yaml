{{- if .Values.generateSecret }}
{{- $name := printf "%s-peer" (include "quorate.name" .) }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
data:
  peer.secret: {{ dig "data" "peer.secret" (randBytes 32 | b64enc) $kept | quote }}
---
{{- $name = printf "%s-tokens" (include "quorate.name" .) }}
{{- $kept = lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  # The volumes and the backups know these tokens, and outlive the release.
  annotations: {helm.sh/resource-policy: keep}
data:
  {{- range list "admin.token" "join.token" }}
  {{ . }}: {{ dig "data" . (randBytes 32 | sha256sum | printf "qt_%s" | b64enc) $kept | quote }}
  {{- end }}
{{- end }}
