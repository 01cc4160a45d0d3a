{{- /*
"true" or "false": whether pods are served without a token. An installation that may have such clients
is closed only if its owner says so.
*/}}
{{- define "quorate.isOpen" -}}
{{- $chosen := get .Values.settings "cluster.open" }}
{{- if kindIs "bool" .Values.open }}
  {{- $chosen = toString .Values.open }}
{{- end }}
{{- if and (not $chosen) (include "quorate.mayBeOpen" .) }}
  {{- fail "this installation may have programs without tokens. Set open=true to go on serving them. Before you set open=false, read docs/operate/kubernetes.md#close-an-open-installation" }}
{{- end }}
{{- eq $chosen "true" }}
{{- end }}

{{- /* An installation counts as closed only if its ConfigMap says so. Volumes may have outlived that record. */}}
{{- define "quorate.mayBeOpen" -}}
{{- $name := printf "%s-name" (include "quorate.name" .) }}
{{- $kept := default dict (get .ConfigMaps $name) }}
{{- $exists := or $kept (and (not .Prefix) (include "quorate.isInstalled" .)) }}
{{- if and $exists (ne (dig "data" "open" "" $kept) "false") }}yes{{ end }}
{{- end }}

{{- /*
The port `probes` shows the metrics to anybody, so the kubelet uses it only if they are meant to be seen, or
if the owner's TLS settings may keep the kubelet from the clients' port.
*/}}
{{- define "quorate.probePort" -}}
{{- $hasOwnTls := pick .Values.settings "tls.mode" "tls.connections" "tls.client_certificates" }}
{{- if or .Values.monitoring.enabled $hasOwnTls (eq (include "quorate.isOpen" .) "true") }}probes{{ else }}client{{ end }}
{{- end }}

{{- /*
The owner's settings over those that follow from `open` and `monitoring`. These are not in config.toml, so
that a change restarts the pods, and a pod with an older image never reads a key that it does not know.
*/}}
{{- define "quorate.settings" -}}
{{- $own := dict "cluster.first_token_file" "/etc/quorate/admin.token" }}
{{- if eq (include "quorate.isOpen" .) "true" }}
  {{- $own = dict "cluster.open" "true" }}
{{- else if eq (include "quorate.probePort" .) "client" }}
  {{- $_ := set $own "metrics.address" "127.0.0.1:7301" }}
{{- else if not .Values.monitoring.enabled }}
  {{- $_ := set $own "metrics.enabled" "false" }}
{{- end }}
{{- toJson (mergeOverwrite $own .Values.settings) }}
{{- end }}
