# Each container serves a random id, so a restart shows even if Kubernetes has forgotten it.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: localhost/busybox:1
          command: [sh, -ec, "cat /proc/sys/kernel/random/uuid >/index.html; exec httpd -f"]
          readinessProbe: {httpGet: {port: 80}, periodSeconds: 2, timeoutSeconds: 30}
