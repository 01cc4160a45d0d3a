{{- /*
The namespace's ConfigMaps by name, and the prefix that follows from them. Each `lookup` is a request to
the API server, so both are kept in the context, which all templates of the chart share.
*/}}
{{- define "quorate.lookUp" -}}
{{- if not (hasKey . "ConfigMaps") }}
  {{- $all := dict }}
  {{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
    {{- $_ := set $all .metadata.name . }}
  {{- end }}
  {{- $_ := set . "ConfigMaps" $all }}
  {{- $_ := set . "Prefix" (include "quorate.choosePrefix" .) }}
{{- end }}
{{- end }}

{{- define "quorate.prefix" -}}
{{ include "quorate.lookUp" . }}{{ .Prefix }}
{{- end }}

{{- /*
What comes before the name of each object. `helm template` cannot look anything up, and must give an
existing installation its names. So only a namespace's second release gets a prefix without asking.
*/}}
{{- define "quorate.choosePrefix" -}}
{{- $chosen := tpl (default "" .Values.prefix) . }}
{{- $prefix := $chosen }}
{{- $owner := include "quorate.owner" (default dict .ConfigMaps.quorate) }}
{{- if and (not $chosen) $owner (ne $owner .Release.Name) }}
  {{- $prefix = .Release.Name }}
{{- end }}
{{- /* With another prefix, a release would leave its volumes for empty ones. */}}
{{- range .ConfigMaps }}
  {{- $isOwn := and (eq (include "quorate.owner" .) $.Release.Name) (eq (dig "data" "chart" $.Chart.Name .) $.Chart.Name) }}
  {{- if and $isOwn (hasSuffix "quorate-name" .metadata.name) }}
    {{- $prefix = .metadata.name | trimSuffix "quorate-name" | trimSuffix "-" }}
    {{- if and $chosen (ne $chosen $prefix) }}
      {{- fail (printf "this release's volumes have the prefix %q. To begin an empty store, delete the ConfigMap %s" $prefix .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $prefix }}
  {{- /* A StatefulSet's name has at most 52 characters, and a Service's begins with a letter. */}}
  {{- if not (regexMatch "^[a-z][a-z0-9-]{0,43}$" $prefix) }}
    {{- fail (printf "%q cannot begin a name. Set prefix to a letter and at most 43 more letters, digits and dashes, in lower case" $prefix) }}
  {{- end }}
  {{- $prefix }}-
{{- end }}
{{- end }}

{{- define "quorate.owner" -}}
{{ dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
{{- end }}

{{- define "quorate.name" -}}
{{ include "quorate.prefix" . }}quorate
{{- end }}

{{- define "quorate.metadata" -}}
name: {{ include "quorate.name" . }}
namespace: {{ .Release.Namespace }}
{{- end }}

{{- /* A node refuses a volume with another cluster's name, so the name must never change. */}}
{{- define "quorate.clusterName" -}}
{{- $namespace := .Release.Namespace }}
{{- $prefix := include "quorate.prefix" . }}
{{- $chosen := or (get .Values.settings "cluster.name") .Values.clusterName }}
{{- $kept := default dict (get .ConfigMaps (printf "%squorate-name" $prefix)) }}
{{- $secret := lookup "v1" "Secret" $namespace "quorate" }}
{{- if and $chosen $kept (ne $chosen (($kept).data).name) }}
  {{- fail (printf "the volumes belong to cluster %s. To begin another, delete them and the ConfigMap %s" $kept.data.name $kept.metadata.name) }}
{{- else if $chosen }}
  {{- $chosen }}
{{- else if $kept }}
  {{- $kept.data.name }}
{{- else if $prefix }}
  {{- printf "%s%s" $prefix $namespace | trunc 64 }}
{{- else if include "quorate.isInstalled" . }}
  {{- /* Stored data needs this: an installation without a recorded name has this one on its volumes. */ -}}
  quorate
{{- else if $secret }}
  {{- printf "%s-%s" (trunc 55 $namespace) (trunc 8 $secret.metadata.uid) }}
{{- else }}
  {{- $namespace }}
{{- end }}
{{- end }}

{{- define "quorate.isInstalled" -}}
{{- if .ConfigMaps.quorate }}yes{{ end }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
  {{- if regexMatch "^data-quorate-[0-9]+$" .metadata.name }}yes{{ end }}
{{- end }}
{{- end }}

{{- /*
Where the nodes listen. An installation on IPv4 alone stays there, because its firewall may cover nothing
else. That does not apply if its pods' names lead to IPv6, where nobody could reach it.
*/}}
{{- define "quorate.wildcard" -}}
{{- $prefix := include "quorate.prefix" . }}
{{- if not (hasKey . "Wildcard") }}
  {{- $isIPv4 := eq (default "" .Values.listenOn) "ipv4" }}
  {{- $last := dig (printf "%squorate" $prefix) "data" "config.toml" "" .ConfigMaps }}
  {{- if and (not .Values.listenOn) (contains `peer = "0.0.0.0:` $last) }}
    {{- $service := lookup "v1" "Service" .Release.Namespace (printf "%snodes" $prefix) }}
    {{- $isIPv4 = ne (first (dig "spec" "ipFamilies" (list "IPv4") $service)) "IPv6" }}
  {{- end }}
  {{- $_ := set . "Wildcard" (ternary "0.0.0.0" "[::]" $isIPv4) }}
{{- end }}
{{- .Wildcard }}
{{- end }}

{{- /* A Service has the families on which the nodes listen. */}}
{{- define "quorate.families" -}}
ipFamilyPolicy: {{ ternary "PreferDualStack" "SingleStack" (eq (include "quorate.wildcard" .) "[::]") }}
{{- end }}
