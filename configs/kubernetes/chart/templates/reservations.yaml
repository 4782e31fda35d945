# During a move, a Reservation keeps a workload from starting a replacement for the pod. The API server enforces that by itself,
# and the policy does nothing in a namespace that has no Reservation.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: reservations.drover.dev
  labels: {{ include "drover.labels" . }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: drover-reservations
  labels: {{ include "drover.labels" . }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: drover-reservations
  labels: {{ include "drover.labels" . }}
spec:
  policyName: drover-reservations
  validationActions: [Deny]
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
