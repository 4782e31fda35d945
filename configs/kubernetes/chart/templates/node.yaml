apiVersion: v1
kind: ConfigMap
metadata:
  name: drover
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
data:
  settings.yaml: |
    {{- include "drover.settings" . | nindent 4 }}
---
# The agents and kubectl drover join fill this in with the token that admits new nodes.
apiVersion: v1
kind: Secret
metadata:
  name: drover-join
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata:
  name: drover
  labels: {{ include "drover.labels" . }}
handler: drover
scheduling:
  nodeSelector: {drover.dev/runtime: "true"}
---
# The node that holds this Lease may restart its containerd.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: drover-restart
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
{{- /* An upgrade with --reuse-values has no default for a new value. */}}
{{- $priority := hasKey .Values "priorityClassName" | ternary .Values.priorityClassName "system-node-critical" }}
{{- if hasPrefix "system-" $priority }}
---
# A cluster can limit the system's classes to namespaces that have a quota for them.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: drover-priority
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
spec:
  hard: {pods: 100k}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [{{ $priority | quote }}]}
{{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: drover
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: drover, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: drover, app.kubernetes.io/component: node}
      annotations:
        drover.dev/settings-checksum: {{ include "drover.settings" . | sha256sum | quote }}
    spec:
      serviceAccountName: drover
      priorityClassName: {{ $priority | quote }}
      # The container enters the namespaces of the node's first process, and runs the agent there.
      hostPID: true
      hostNetwork: true
      enableServiceLinks: false
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      containers:
        - name: drover
          image: {{ include "drover.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [drover-node, run]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          {{- if include "drover.servesMetrics" . }}
          ports:
            - {name: metrics, containerPort: {{ .Values.metrics.port }}}
          {{- end }}
          securityContext: {privileged: true}
          # The agent runs outside the pod's cgroup. The requests reserve room for it, and a limit would have no effect.
          resources:
            requests: {cpu: 50m, memory: 128Mi}
          readinessProbe:
            exec: {command: [drover-node, ready]}
            periodSeconds: 5
            timeoutSeconds: 5
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: settings, mountPath: /etc/drover, readOnly: true}
      volumes:
        - {name: settings, configMap: {name: drover}}
