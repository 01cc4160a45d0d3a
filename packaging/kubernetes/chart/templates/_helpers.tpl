{{- define "quorate.metadata" -}}
name: quorate
namespace: {{ .Release.Namespace }}
{{- end }}

{{- /* A node refuses a volume with another cluster's name, so the name must never change. */}}
{{- define "quorate.clusterName" -}}
{{- $namespace := .Release.Namespace }}
{{- $chosen := or (get .Values.settings "cluster.name") .Values.clusterName }}
{{- $kept := lookup "v1" "ConfigMap" $namespace "quorate-name" }}
{{- $secret := lookup "v1" "Secret" $namespace "quorate" }}
{{- if and $chosen $kept (ne $chosen (($kept).data).name) }}
  {{- fail (printf "the volumes belong to cluster %s. To begin another, delete them and the ConfigMap quorate-name" $kept.data.name) }}
{{- else if $chosen }}
  {{- $chosen }}
{{- else if $kept }}
  {{- $kept.data.name }}
{{- else if include "quorate.isInstalled" . }}
  {{- /* Up to 0.4.0, all installations had this name. */ -}}
  quorate
{{- else if $secret }}
  {{- printf "%s-%s" (trunc 55 $namespace) (trunc 8 $secret.metadata.uid) }}
{{- else }}
  {{- $namespace }}
{{- end }}
{{- end }}

{{- define "quorate.isInstalled" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace "quorate" }}yes{{ end }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
  {{- if hasPrefix "data-quorate-" .metadata.name }}yes{{ end }}
{{- end }}
{{- end }}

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
  {{- range $key, $value := .Values.settings }}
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

{{- define "quorate.configVolume" -}}
- name: config
  projected:
    defaultMode: 0440
    sources:
      - configMap: {name: quorate}
      - secret: {name: quorate}
      {{- if .Values.certManager.issuer }}
      - secret: {name: quorate-tls}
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
