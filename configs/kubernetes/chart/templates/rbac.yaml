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
  # An agent reads its node's address, labels the node, and cordons it for a site drain. Nodes that are gone are removed from the mesh.
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, patch]}
  # The UID of kube-system identifies the cluster.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  # kubeadm records the cluster's pod network here.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [kubeadm-config], verbs: [get]}
  # The network for movable pods must be apart from those of Services.
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list]}
  # A pod that has left the cluster still reaches its API servers at these addresses.
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], resourceNames: [kubernetes], verbs: [get]}
  # A move creates the target's Pod, hands it to its workload, and deletes the source's.
  - {apiGroups: [""], resources: [pods], verbs: [get, list, create, patch, delete]}
  # Preflight makes the scheduler's checks, and looks whether the pod's ConfigMaps and Secrets exist. It reads only their metadata.
  - {apiGroups: [""], resources: [namespaces], verbs: [get, list]}
  - {apiGroups: [""], resources: [configmaps, secrets], verbs: [get]}
  - {apiGroups: [""], resources: [resourcequotas], verbs: [list]}
  # The agents enforce NetworkPolicies for moved pods, and report the policies that they can't enforce.
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
  - {apiGroups: [cilium.io], resources: [ciliumclusterwidenetworkpolicies, ciliumnetworkpolicies], verbs: [list]}
  - {apiGroups: [crd.projectcalico.org], resources: [globalnetworkpolicies, networkpolicies], verbs: [list]}
  - {apiGroups: [policy.networking.k8s.io], resources: [adminnetworkpolicies, baselineadminnetworkpolicies, clusternetworkpolicies], verbs: [list]}
  # A move that restarts a pod counts against its budget, like an eviction.
  - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets/status], verbs: [update]}
  # Events say why a pod doesn't start.
  - {apiGroups: [""], resources: [events], verbs: [list]}
  # Only a move between clusters changes a workload, and only its replicas.
  - {apiGroups: [apps], resources: [deployments, replicasets, statefulsets], verbs: [get, list, patch]}
  - {apiGroups: [batch], resources: [jobs], verbs: [get, list]}
  # Some clusters require this of whoever makes these objects the owners of a pod.
  - {apiGroups: [apps, batch], resources: [replicasets/finalizers, statefulsets/finalizers, jobs/finalizers], verbs: [update]}
  # A Reservation keeps a workload from starting a replacement. The policy enforces it.
  - {apiGroups: [drover.dev], resources: [reservations], verbs: [get, create, patch, delete]}
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingadmissionpolicies, validatingadmissionpolicybindings]
    resourceNames: [drover-reservations]
    verbs: [get]
  # The agents carry Migrations out, and create them for selectors, evictions, drains and rebalancing. They patch only the finalizer.
  - {apiGroups: [drover.dev], resources: [migrations], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [drover.dev], resources: [migrations/status], verbs: [update]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch]}
  # An agent watches the pods of its node, and the leader lists those of a selector.
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
  # The leader keeps pods that have left the cluster behind their Services.
  - {apiGroups: [""], resources: [namespaces, services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch, create, update, delete]}
  # The agents tell the API server the certificate of the eviction webhook.
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations], resourceNames: [drover-eviction], verbs: [get, update]}
  # A claim on local storage is bound to its copy by replacing its volume. In another cluster it is created first.
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, create, update, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, create, patch, delete]}
  # A pod in another cluster gets its home's token through a Secret. The policy in tokens.yaml limits this to such Secrets.
  - {apiGroups: [""], resources: [secrets], verbs: [create, update, delete]}
  - {apiGroups: [""], resources: [serviceaccounts/token], verbs: [create]}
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
  # The agents elect a leader, take turns to restart containerd, and renew the certificate of the eviction webhook.
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [drover-leader, drover-restart], verbs: [get, update]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [drover-eviction], verbs: [get, update]}
  # The agents record the volumes that they are replacing, and the Secrets that they have made for tokens.
  - {apiGroups: [""], resources: [configmaps], verbs: [get, list, create, update, delete]}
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
