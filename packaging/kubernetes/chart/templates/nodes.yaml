{{- $prefix := include "quorate.prefix" . }}
{{- $probePort := include "quorate.probePort" . }}
{{- $scheme := ternary "HTTPS" "HTTP" (and (eq $probePort "client") (not (empty .Values.certManager.issuer))) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $prefix }}nodes
  # Changing this number does not change the members: use `quorate member`.
  replicas: {{ .Values.size }}
  # The default waits for the first pod to be ready, which takes a quorum.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $prefix }}quorate}
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $prefix }}quorate}
      {{- include "quorate.annotations" . | nindent 6 }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      {{- with (.Values.archive).serviceAccount }}
      # Only a restore needs the archive.
      serviceAccountName: {{ ternary . "default" $.Values.maintenance | quote }}
      {{- end }}
      {{- include "quorate.placement" . | nindent 6 }}
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          {{- if .Values.maintenance }}
          command: [quorate, node, --maintenance]
          {{- if (.Values.archive).destination }}
          {{- include "quorate.archiveCredentials" . | nindent 10 }}
          {{- end }}
          {{- else }}
          command: [quorate, node]
          # Allows half an hour for loading the state and the log.
          startupProbe:
            httpGet: {path: /healthz, port: {{ $probePort }}, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 900
          # Fails if a thread stays stuck. It needs no leader: restarts would not bring back a lost quorum.
          livenessProbe:
            httpGet: {path: /healthz, port: {{ $probePort }}, scheme: {{ $scheme }}}
            timeoutSeconds: 5
          # A learner is not ready, or the budget below would let a needed voter be evicted.
          readinessProbe:
            httpGet: {path: /voterz, port: {{ $probePort }}, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
          {{- end }}
          ports:
            - {name: client, containerPort: 7101}
            - {name: peer, containerPort: 7201}
            - {name: probes, containerPort: 7301}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/quorate, readOnly: true}
            - {name: data, mountPath: /var/lib/quorate}
            - {name: tmp, mountPath: /tmp}
      volumes:
        {{- include "quorate.configVolume" . | nindent 8 }}
        # A backup that passes a pipe is verified here.
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "quorate.claim" .Values.storage | nindent 8 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $prefix }}quorate}
