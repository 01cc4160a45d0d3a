{{- $prefix := include "quorate.prefix" . }}
{{- if .Values.backup.schedule }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $prefix }}backups
  namespace: {{ .Release.Namespace }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  {{- include "quorate.claim" .Values.backup | nindent 2 }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  suspend: {{ .Values.maintenance }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        metadata:
          labels: {app.kubernetes.io/name: {{ $prefix }}quorate-backup}
          {{- include "quorate.annotations" . | nindent 10 }}
        spec:
          {{- include "quorate.pod" . | nindent 10 }}
          restartPolicy: OnFailure
          containers:
            - name: backup
              {{- include "quorate.container" . | nindent 14 }}
              command: [quorate, backup, save, /mnt, --keep={{ .Values.backup.keepDays }}d]
              volumeMounts:
                - {name: config, mountPath: /etc/quorate, readOnly: true}
                - {name: backups, mountPath: /mnt}
          volumes:
            {{- include "quorate.configVolume" . | nindent 12 }}
            - {name: backups, persistentVolumeClaim: {claimName: {{ $prefix }}backups}}
{{- if .Values.maintenance }}
---
# Lets `kubectl exec` read the backups.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $prefix }}backups
  namespace: {{ .Release.Namespace }}
  {{- include "quorate.annotations" . | nindent 2 }}
spec:
  {{- include "quorate.pod" . | nindent 2 }}
  containers:
    - name: backups
      image: {{ required "backup.toolsImage is missing: upgrade with --reset-then-reuse-values" .Values.backup.toolsImage | quote }}
      {{- include "quorate.restricted" . | nindent 6 }}
      command: [sh, -c, 'trap "exit 0" TERM; sleep infinity & wait']
      volumeMounts:
        - {name: backups, mountPath: /mnt, readOnly: true}
  volumes:
    - {name: backups, persistentVolumeClaim: {claimName: {{ $prefix }}backups}}
{{- end }}
{{- end }}
