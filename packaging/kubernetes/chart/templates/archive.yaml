{{- $prefix := include "quorate.prefix" . }}
{{- if (.Values.archive).destination }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $prefix }}archive
  namespace: {{ .Release.Namespace }}
spec:
  replicas: {{ ternary 0 1 .Values.maintenance }}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $prefix }}quorate-backup, app.kubernetes.io/component: archive}
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $prefix }}quorate-backup, app.kubernetes.io/component: archive}
      {{- include "quorate.annotations" . | nindent 6 }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      serviceAccountName: {{ default "default" .Values.archive.serviceAccount | quote }}
      containers:
        - name: archive
          {{- include "quorate.container" . | nindent 10 }}
          {{- include "quorate.archiveCredentials" . | nindent 10 }}
          command:
            - quorate
            - backup
            - follow
            - {{ quote .Values.archive.destination }}
            - {{ printf "--keep=%s" (default "7d" .Values.archive.keep) | quote }}
            {{- range .Values.archive.encryptTo }}
            - {{ printf "--encrypt-to=%s" . | quote }}
            {{- end }}
          resources:
            {{- toYaml .Values.archive.resources | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/quorate, readOnly: true}
            - {name: uploads, mountPath: /var/tmp}
      volumes:
        # A base waits here if S3 is slow.
        - {name: uploads, emptyDir: {}}
        {{- include "quorate.configVolume" . | nindent 8 }}
{{- end }}
