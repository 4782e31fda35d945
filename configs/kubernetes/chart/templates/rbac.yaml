apiVersion: v1
kind: ServiceAccount
metadata:
  name: drover
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
---
# What the agents may do in the whole cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover
  labels: {{ include "drover.labels" . }}
rules:
  # An agent reads its node's address, and labels the node. Nodes that are gone are removed from the mesh.
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, patch]}
  # The UID of kube-system identifies the cluster.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  # kubeadm records the cluster's pod network here.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [kubeadm-config], verbs: [get]}
  # A pod that has left the cluster still reaches its API servers at these addresses.
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], resourceNames: [kubernetes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: drover
  labels: {{ include "drover.labels" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: drover}
subjects:
  - {kind: ServiceAccount, name: drover, namespace: {{ .Release.Namespace }}}
---
# What the agents may do in drover's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: drover
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
rules:
  # New nodes read the join token, and the agents renew it.
  - {apiGroups: [""], resources: [secrets], resourceNames: [drover-join], verbs: [get, update]}
  # An agent reports its status in an annotation of its pod.
  - {apiGroups: [""], resources: [pods], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: drover
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: drover}
subjects:
  - {kind: ServiceAccount, name: drover, namespace: {{ .Release.Namespace }}}
---
# Whoever may edit a namespace may move its pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-edit
  labels: {app.kubernetes.io/name: drover, rbac.authorization.k8s.io/aggregate-to-edit: "true"}
rules:
  - {apiGroups: [drover.dev], resources: [migrations], verbs: [create, update, patch, delete, deletecollection]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-view
  labels: {app.kubernetes.io/name: drover, rbac.authorization.k8s.io/aggregate-to-view: "true"}
rules:
  - {apiGroups: [drover.dev], resources: [migrations], verbs: [get, list, watch]}
