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
{{- with $movable := .Values.cluster.movableCIDR -}}
{{- $byte := "(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])" -}}
{{- if not (regexMatch (printf "^(%s[.]){3}%s/([12][0-9]|[89])$" $byte $byte) $movable) -}}
{{- fail (printf "cluster.movableCIDR is %q: want an IPv4 network, such as 10.246.0.0/16" $movable) -}}
{{- end -}}
{{- range $.Values.cluster.podCIDRs -}}
{{- if or (eq . $movable) (ne (base .) (base $movable)) -}}
{{- fail (printf "cluster.movableCIDR is %s: want another network than the cluster's %s, and of the same size" $movable .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $settings := pick .Values "cluster" "mesh" "containerd" "cni" "agent" -}}
{{- if include "drover.servesMetrics" . -}}
{{- if hasKey .Values.agent "metrics" -}}
{{- fail "agent.metrics can't be combined with metrics.enabled or metrics.podMonitor.enabled: remove it, and use metrics.port" -}}
{{- end -}}
{{- $_ := set $settings "metrics" (dict "enabled" true "port" .Values.metrics.port) -}}
{{- end -}}
{{ toYaml $settings }}
{{- end }}
