# The Go types are in agent/api/kube/v1alpha1. A test there keeps them in step with this schema.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: migrations.drover.dev
  labels: {{ include "drover.labels" . }}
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
