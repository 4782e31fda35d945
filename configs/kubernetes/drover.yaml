# Generated from the chart by make manifests. Before you apply it, set the DaemonSet's image, and in the ConfigMap "drover" set
# cluster.name, cluster.podCIDRs and, in the first cluster, mesh.create. chart/values.yaml describes the settings.
apiVersion: v1
kind: Namespace
metadata:
  name: drover-system
  labels: {app.kubernetes.io/name: drover, pod-security.kubernetes.io/enforce: privileged}
---
# A cluster can limit the system's classes to namespaces that have a quota for them.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: drover-priority
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
spec:
  hard: {pods: 100k}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: ["system-node-critical"]}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: drover
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
---
# The agents fill this in with the certificate of the eviction webhook, and renew it.
apiVersion: v1
kind: Secret
metadata:
  name: drover-eviction
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
---
# The agents and kubectl drover join fill this in with the token that admits new nodes.
apiVersion: v1
kind: Secret
metadata:
  name: drover-join
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: drover
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
data:
  settings.yaml: |
    agent: {}
    cluster:
      apiServer: ""
      movableCIDR: ""
      name: ""
      podCIDRs: []
      webhookPort: 7443
    cni:
      allow: []
      binDir: ""
      confDir: ""
    containerd:
      binary: ""
      config: ""
      distribution: containerd
      restartCommand: []
      runc: ""
    mesh:
      create: false
      gossipPort: 7946
      name: drover
      newPorts:
        gossip: 7401
        overlay: 7402
      overlay: vxlan
      podCIDR: 10.88.0.0/16
      port: 7400
      servers: 3
      trust: strict
---
# The Go types are in agent/api/kube/v1alpha1. A test there keeps them in step with this schema.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: migrations.drover.dev
  labels: {app.kubernetes.io/name: drover}
spec:
  group: drover.dev
  scope: Namespaced
  names: {kind: Migration, listKind: MigrationList, plural: migrations, singular: migration}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Pod, type: string, jsonPath: .spec.pod}
        - {name: From, type: string, jsonPath: .status.source.node}
        - {name: To, type: string, jsonPath: .status.target.node}
        - {name: Cluster, type: string, jsonPath: .status.target.cluster}
        - {name: Phase, type: string, jsonPath: .status.phase}
        - {name: Step, type: string, jsonPath: .status.step}
        - {name: Downtime, type: string, jsonPath: .status.cost.downtime}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Message, type: string, jsonPath: .status.message, priority: 1}
      schema:
        openAPIV3Schema:
          description: Migration moves running pods of its namespace to another node or cluster. Deleting it cancels the move.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              description: What to move, and where. It can't be changed.
              type: object
              x-kubernetes-validations:
                - {rule: "self == oldSelf", message: "spec is immutable: delete the Migration and create another"}
                - {rule: "has(self.pod) != has(self.selector)", message: set exactly one of pod and selector}
                - {rule: "has(self.pod) || !has(self.podUID)", message: podUID needs pod}
                - {rule: "has(self.selector) || !has(self.together) || !self.together", message: together needs selector}
                - {rule: "has(self.pod) || !has(self.group)", message: group needs pod}
              properties:
                pod:
                  description: The name of the pod.
                  type: string
                  maxLength: 253
                  pattern: "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"
                podUID:
                  description: Keeps the Migration from moving a later pod of the same name.
                  type: string
                  maxLength: 64
                selector:
                  description: Chooses among the pods that run when the Migration starts. Each gets a Migration of its own, three at a time.
                  type: object
                  x-kubernetes-map-type: atomic
                  x-kubernetes-validations:
                    - rule: "has(self.matchLabels) && size(self.matchLabels) > 0 || has(self.matchExpressions) && size(self.matchExpressions) > 0"
                      message: an empty selector would move every pod of the namespace
                  properties:
                    matchLabels: {type: object, maxProperties: 32, additionalProperties: {type: string, maxLength: 63}}
                    matchExpressions:
                      type: array
                      maxItems: 32
                      items:
                        type: object
                        required: [key, operator]
                        x-kubernetes-validations:
                          - rule: "(self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)"
                            message: In and NotIn need values, and the other operators take none
                        properties:
                          key: {type: string, minLength: 1, maxLength: 317}
                          operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                          values: {type: array, maxItems: 256, items: {type: string, maxLength: 63}}
                together:
                  description: Moves the selector's pods, at most 32, as one group. Either all arrive, with one cutover, or all stay.
                  type: boolean
                group:
                  description: Set by drover, to the ID of the group in the mesh that decides this pod's move.
                  type: string
                  maxLength: 63
                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                target:
                  description: Where the pod may go. The default is any other node of its cluster.
                  type: object
                  x-kubernetes-validations:
                    - {rule: "!(has(self.node) && has(self.nodeSelector))", message: set at most one of node and nodeSelector}
                  properties:
                    cluster:
                      description: The name of a cluster in the mesh. Its namespace must accept pods from this cluster.
                      type: string
                      maxLength: 63
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                    node:
                      description: The name of a Node of that cluster.
                      type: string
                      maxLength: 253
                      pattern: "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"
                    nodeSelector:
                      description: The labels that the target Node must have.
                      type: object
                      maxProperties: 32
                      additionalProperties: {type: string, maxLength: 63}
                mode:
                  description: How memory is sent. The default is the pod's annotation drover.dev/migration-mode, or pre-copy.
                  type: string
                  enum: [stop-copy, pre-copy, post-copy, hybrid]
                downtimeBudget:
                  description: How long the final memory transfer should take. The default is the pod's annotation drover.dev/downtime-budget, or 100ms.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    - rule: "self.matches('^([0-9]{1,6}([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >= duration('1ms') && duration(self) <= duration('1h')"
                      message: must be a duration from 1ms to 1h, such as 100ms
                handover:
                  description: Whether the pod may resume before the mesh's servers have committed the move. The default is the pod's annotation move.drover.dev/handover, or auto.
                  type: string
                  enum: [auto, early, committed]
                dryRun:
                  description: Only check the move and estimate its cost.
                  type: boolean
                ttlSecondsAfterFinished:
                  description: How long the Migration is kept after it has finished. By default it stays.
                  type: integer
                  format: int32
                  minimum: 0
                  maximum: 2147483647
            status:
              type: object
              properties:
                phase: {type: string, enum: [Pending, Running, Succeeded, Feasible, Refused, Failed, Cancelled]}
                reason: {type: string, description: The machine-readable cause of the phase.}
                message: {type: string}
                fix: {type: string, description: What to do about a failure.}
                conditions:
                  description: Progressing, Complete and Failed.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
                      reason: {type: string}
                      message: {type: string}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
                podUID: {type: string, description: The UID of the Pod object on the source.}
                source: &place
                  type: object
                  properties:
                    cluster: {type: string}
                    node: {type: string}
                target: *place
                targetPod: {type: string, description: The name of the Pod object on the target.}
                mode: {type: string}
                step: {type: string, description: The step that is running.}
                steps:
                  type: array
                  items:
                    type: object
                    required: [name, state]
                    properties:
                      name: {type: string}
                      state: {type: string, description: "started, progress, done, failed or undone."}
                      node: {type: string}
                      duration: {type: string}
                      bytesDone: {type: integer, format: int64}
                      bytesTotal: {type: integer, format: int64}
                      note: {type: string}
                cost:
                  description: What the move took.
                  type: object
                  properties: &cost
                    downtime: {type: string}
                    duration: {type: string}
                    bytesSent: {type: integer, format: int64}
                    rounds: {type: integer, format: int32}
                estimate:
                  description: What a dry run expects the move to take.
                  type: object
                  properties: *cost
                warnings: {type: array, items: {type: string}, description: What the move does not keep.}
                refusals:
                  description: The reasons why the pod can't move.
                  type: array
                  items:
                    type: object
                    required: [reason]
                    properties:
                      subject: {type: string}
                      reason: {type: string}
                      fix: {type: string}
                pods:
                  description: The pods that the selector matched, and their own Migrations.
                  type: array
                  items:
                    type: object
                    required: [name, uid]
                    properties:
                      name: {type: string}
                      uid: {type: string}
                      node: {type: string, description: The target of a pod that moves together with the others.}
                      migration: {type: string}
                      phase: {type: string}
                      message: {type: string}
                startTime: {type: string, format: date-time}
                completionTime: {type: string, format: date-time}
---
# During a move, a Reservation keeps a workload from starting a replacement for the pod. The API server enforces that by itself,
# and the policy does nothing in a namespace that has no Reservation.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: reservations.drover.dev
  labels: {app.kubernetes.io/name: drover}
spec:
  group: drover.dev
  scope: Namespaced
  names: {kind: Reservation, plural: reservations, singular: reservation}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Pod, type: string, jsonPath: .spec.podName}
        - {name: Expires, type: string, jsonPath: .spec.expires}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          description: Written by drover during a move. Only drover can create the pods that it describes.
          required: [spec]
          properties:
            spec:
              type: object
              properties:
                podName: {type: string, maxLength: 253, description: The reserved name of a pod.}
                deleted: {type: boolean, description: The move has deleted the Pod of that name.}
                ownerUID: {type: string, maxLength: 128, description: The UID of a controller that may not create pods.}
                expires: {type: string, format: date-time, description: When that controller may create pods again.}
---
# What the agents may do in the whole cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover
  labels: {app.kubernetes.io/name: drover}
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
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: drover
  labels: {app.kubernetes.io/name: drover}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: drover}
subjects:
  - {kind: ServiceAccount, name: drover, namespace: drover-system}
---
# What the agents may do in drover's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: drover
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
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
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: drover}
subjects:
  - {kind: ServiceAccount, name: drover, namespace: drover-system}
---
apiVersion: v1
kind: Service
metadata:
  name: drover-eviction
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
spec:
  selector: {app.kubernetes.io/name: drover, app.kubernetes.io/component: node}
  ports:
    - {name: https, port: 443, targetPort: 7443}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: drover
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: drover, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: drover, app.kubernetes.io/component: node}
      annotations:
        drover.dev/settings-checksum: "df220b2cf0c0ee9869a8eb70747ca3640b59217032587e8a8184a52e08136324"
    spec:
      serviceAccountName: drover
      priorityClassName: "system-node-critical"
      # The container enters the namespaces of the node's first process, and runs the agent there.
      hostPID: true
      hostNetwork: true
      enableServiceLinks: false
      nodeSelector: {"kubernetes.io/os":"linux"}
      tolerations: [{"operator":"Exists"}]
      imagePullSecrets: []
      containers:
        - name: drover
          image: "localhost/drover:dev"
          imagePullPolicy: IfNotPresent
          command: [drover-node, run]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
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
---
# Moves pods with the annotation drover.dev/on-eviction instead of evicting them. The agents set caBundle and the path.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: drover-eviction
  labels: {app.kubernetes.io/name: drover}
webhooks:
  - name: eviction.drover.dev
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    # An Eviction carries no labels of its pod, so no selector can limit the webhook to pods that opt in. It must therefore fail open.
    failurePolicy: Ignore
    timeoutSeconds: 10
    rules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods/eviction], operations: [CREATE], scope: Namespaced}
    clientConfig:
      service: {name: drover-eviction, namespace: drover-system}
---
# The agent that holds this Lease does the work that belongs to no node.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: drover-leader
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
---
# The node that holds this Lease may restart its containerd.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: drover-restart
  namespace: drover-system
  labels: {app.kubernetes.io/name: drover}
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata:
  name: drover
  labels: {app.kubernetes.io/name: drover}
handler: drover
scheduling:
  nodeSelector: {drover.dev/runtime: "true"}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: drover-reservations
  labels: {app.kubernetes.io/name: drover}
spec:
  # A broken policy must not stop the cluster. A move checks that the policy is in force before it relies on it.
  failurePolicy: Ignore
  paramKind: {apiVersion: drover.dev/v1alpha1, kind: Reservation}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    # A pod with this annotation never starts from its images, so it can't become a second copy.
    - name: not-created-for-a-move
      expression: "!has(object.metadata.annotations) || !('drover.dev/move' in object.metadata.annotations)"
  validations:
    - expression: "!has(params.spec.podName) || params.spec.podName != object.metadata.name"
      message: drover is moving the pod of this name
    - expression: >-
        !has(params.spec.ownerUID) || !has(object.metadata.ownerReferences) ||
        !object.metadata.ownerReferences.exists(o, o.uid == params.spec.ownerUID) ||
        timestamp(object.metadata.creationTimestamp) > timestamp(params.spec.expires)
      message: drover is handing a moved pod to this workload
---
# RBAC can't grant access by a prefix of names. This policy keeps the agents from writing any Secret but their own.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: drover-tokens
  labels: {app.kubernetes.io/name: drover}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [secrets]}
  matchConditions:
    - name: by-an-agent
      expression: request.userInfo.username == 'system:serviceaccount:drover-system:drover'
  validations:
    - expression: >-
        request.name.startsWith('drover-token-') && (object == null || object.type == 'Opaque') ||
        request.namespace == 'drover-system' && request.operation == 'UPDATE' && request.name.startsWith('drover-')
      message: drover may write only its own Secrets
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: drover-reservations
  labels: {app.kubernetes.io/name: drover}
spec:
  policyName: drover-reservations
  validationActions: [Deny]
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: drover-tokens
  labels: {app.kubernetes.io/name: drover}
spec:
  policyName: drover-tokens
  validationActions: [Deny]
