{{/* Every object has these labels. kubectl drover uninstall deletes objects by them. */}}
{{- define "drover.labels" -}}
{app.kubernetes.io/name: drover}
{{- end }}

{{- define "drover.image" -}}
{{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

{{/* Not empty if the agents serve their metrics on their nodes' addresses. */}}
{{- define "drover.servesMetrics" -}}
{{ if or .Values.metrics.enabled .Values.metrics.podMonitor.enabled }}true{{ end }}
{{- end }}

{{/* The values that drover-node reads. */}}
{{- define "drover.settings" -}}
{{- $_ := required "set cluster.name to this cluster's name in the mesh, for example --set cluster.name=east" .Values.cluster.name -}}
{{- $settings := pick .Values "cluster" "mesh" "containerd" "cni" "agent" -}}
{{- if include "drover.servesMetrics" . -}}
{{- if hasKey .Values.agent "metrics" -}}
{{- fail "agent.metrics can't be combined with metrics.enabled or metrics.podMonitor.enabled: remove it, and use metrics.port" -}}
{{- end -}}
{{- $_ := set $settings "metrics" (dict "enabled" true "port" .Values.metrics.port) -}}
{{- end -}}
{{ toYaml $settings }}
{{- end }}
