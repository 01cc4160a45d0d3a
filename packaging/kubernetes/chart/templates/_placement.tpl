{{- /* Keeps the nodes on different machines. The values that `--reuse-values` finds may lack antiAffinity. */}}
{{- define "quorate.placement" -}}
{{- $mode := default "required" .Values.antiAffinity }}
{{- $nodes := dict "labelSelector" (dict "matchLabels" (dict "app.kubernetes.io/name" (include "quorate.name" .))) }}
{{- $constraints := default list .Values.topologySpreadConstraints }}
{{- if ne $mode "required" }}
  {{- $action := ternary "DoNotSchedule" "ScheduleAnyway" (eq $mode "spread") }}
  {{- $machines := dict "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" $action }}
  {{- /* Kubernetes refuses two constraints with the same key and action. */}}
  {{- $taken := list }}
  {{- range $constraints }}
    {{- $taken = append $taken (pick . "topologyKey" "whenUnsatisfiable") }}
  {{- end }}
  {{- if not (has $machines $taken) }}
    {{- $constraints = append $constraints (set $machines "maxSkew" 1) }}
  {{- end }}
{{- end -}}
topologySpreadConstraints:
  {{- range $constraints }}
  - {{ toJson (ternary . (merge (deepCopy .) $nodes) (hasKey . "labelSelector")) }}
  {{- end }}
{{- if eq $mode "required" }}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - {{ toJson (merge (dict "topologyKey" "kubernetes.io/hostname") $nodes) }}
{{- end }}
{{- end }}
