{{- define "quorate.annotations" -}}
annotations: {{ toJson (default dict .Values.podAnnotations) }}
{{- end }}

{{- define "quorate.pod" -}}
automountServiceAccountToken: false
# A service named quorate-node would set variables that Quorate reads as configuration.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The settings are variables, so that they also reach a command of `kubectl exec`. */}}
{{- define "quorate.container" -}}
image: {{ quote .Values.image }}
env:
  - {name: QUORATE_CONFIG, value: /etc/quorate/config.toml}
  {{- /* EKS adds the cluster's own region under `env`, which would win over a secret's. */}}
  {{- with (.Values.archive).region }}
  - {name: AWS_REGION, value: {{ quote . }}}
  {{- end }}
  {{- range $key, $value := include "quorate.settings" . | fromJson }}
  - {name: {{ printf "QUORATE__%s" ($key | replace "." "__" | upper) | quote }}, value: {{ $value | replace "$" "$$" | quote }}}
  {{- end }}
{{ include "quorate.restricted" . }}
{{- end }}

{{- define "quorate.archiveCredentials" -}}
{{- if or .Values.archive.secret (not .Values.archive.serviceAccount) -}}
envFrom:
  - secretRef: {name: {{ required "archive.secret must name a secret with AWS's variables, or archive.serviceAccount an account" .Values.archive.secret | quote }}}
{{- end }}
{{- end }}

{{- define "quorate.restricted" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- /* Of two files with one name, the later source's wins (kubernetes:pkg/volume/projected, collectData). */}}
{{- define "quorate.configVolume" -}}
{{- $name := include "quorate.name" . -}}
- name: config
  projected:
    defaultMode: 0440
    sources:
      - configMap: {name: {{ $name }}}
      {{- if .Values.generateSecret }}
      - secret: {name: {{ $name }}-peer}
      {{- if ne (include "quorate.isOpen" .) "true" }}
      - secret: {name: {{ $name }}-tokens}
      {{- end }}
      - secret: {name: {{ $name }}, optional: true}
      {{- else }}
      - secret: {name: {{ $name }}}
      {{- end }}
      {{- if .Values.certManager.issuer }}
      - secret: {name: {{ $name }}-tls}
      {{- end }}
{{- end }}

{{- define "quorate.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ quote .size }}}
{{- end }}
