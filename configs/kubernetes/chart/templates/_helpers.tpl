{{/* Every object has these labels. kubectl drover uninstall deletes objects by them. */}}
{{- define "drover.labels" -}}
{app.kubernetes.io/name: drover}
{{- end }}

{{- define "drover.image" -}}
{{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

{{/* The values that drover-node reads. */}}
{{- define "drover.settings" -}}
{{- $_ := required "set cluster.name to this cluster's name in the mesh, for example --set cluster.name=east" .Values.cluster.name -}}
{{ pick .Values "cluster" "mesh" "containerd" "cni" "agent" | toYaml }}
{{- end }}
