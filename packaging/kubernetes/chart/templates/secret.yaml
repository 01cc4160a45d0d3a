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
{{- end }}
