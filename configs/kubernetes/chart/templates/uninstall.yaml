# helm uninstall first runs this Job, which cleans the nodes as kubectl drover uninstall does, and fails if pods depend on drover.
apiVersion: batch/v1
kind: Job
metadata:
  name: drover-uninstall
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    spec:
      serviceAccountName: drover
      restartPolicy: Never
      hostNetwork: true
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      containers:
        - name: uninstall
          image: {{ include "drover.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [drover-node, uninstall]
          env:
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: API_SERVER, value: {{ .Values.cluster.apiServer | quote }}}
---
# What the Job needs beyond the agents' permissions. It exists only during the uninstall.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-uninstall
  labels: {{ include "drover.labels" . }}
  annotations: {helm.sh/hook: pre-delete, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded,hook-failed"}
rules:
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [drover], verbs: [get, patch]}
  - {apiGroups: [node.k8s.io], resources: [runtimeclasses], resourceNames: [drover], verbs: [delete]}
  - {apiGroups: [""], resources: [pods/log], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps, secrets], verbs: [list, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: drover-uninstall
  labels: {{ include "drover.labels" . }}
  annotations: {helm.sh/hook: pre-delete, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded,hook-failed"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: drover-uninstall}
subjects:
  - {kind: ServiceAccount, name: drover, namespace: {{ .Release.Namespace }}}
