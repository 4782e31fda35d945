{{- $metrics := .Values.metrics }}
{{- $labels := include "drover.labels" . | fromYaml }}
{{- if $metrics.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: drover
  namespace: {{ .Release.Namespace }}
  labels: {{ merge (dict) $labels $metrics.podMonitor.labels | toJson }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {app.kubernetes.io/name: drover, app.kubernetes.io/component: node}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ $metrics.podMonitor.interval }}
      # In drover's metrics, the label "pod" is the pod that moves.
      honorLabels: true
{{- end }}
{{- if $metrics.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: drover
  namespace: {{ .Release.Namespace }}
  labels: {{ merge (dict) $labels $metrics.prometheusRule.labels | toJson }}
spec:
  {{- .Files.Get "monitoring/alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if $metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: drover-dashboard
  namespace: {{ .Release.Namespace }}
  labels: {{ merge (dict) $labels $metrics.dashboard.labels | toJson }}
  annotations: {{ toJson $metrics.dashboard.annotations }}
data:
  drover.json: |
    {{- .Files.Get "monitoring/dashboard.json" | trim | nindent 4 }}
{{- end }}
