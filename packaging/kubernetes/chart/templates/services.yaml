{{- $prefix := include "quorate.prefix" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $prefix }}nodes
  namespace: {{ .Release.Namespace }}
spec:
  {{- include "quorate.families" . | nindent 2 }}
  clusterIP: None
  # The nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ $prefix }}quorate}
  ports:
    - {name: client, port: 7101}
    - {name: peer, port: 7201}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $prefix }}client
  namespace: {{ .Release.Namespace }}
spec:
  {{- include "quorate.families" . | nindent 2 }}
  selector: {app.kubernetes.io/name: {{ $prefix }}quorate}
  ports:
    - {name: client, port: 7101}
    - {name: etcd, port: 2379, targetPort: 7101}
