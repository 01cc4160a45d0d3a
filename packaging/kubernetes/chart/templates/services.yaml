apiVersion: v1
kind: Service
metadata:
  name: nodes
  namespace: {{ .Release.Namespace }}
spec:
  clusterIP: None
  # The nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: client, port: 7101}
    - {name: peer, port: 7201}
---
apiVersion: v1
kind: Service
metadata:
  name: client
  namespace: {{ .Release.Namespace }}
spec:
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: client, port: 7101}
