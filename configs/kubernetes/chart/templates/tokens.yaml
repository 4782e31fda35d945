# RBAC can't grant access by a prefix of names. This policy keeps the agents from writing any Secret but their own.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: drover-tokens
  labels: {{ include "drover.labels" . }}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [secrets]}
  matchConditions:
    - name: by-an-agent
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:drover'
  validations:
    - expression: >-
        request.name.startsWith('drover-token-') && (object == null || object.type == 'Opaque') ||
        request.namespace == '{{ .Release.Namespace }}' && request.operation == 'UPDATE' && request.name.startsWith('drover-')
      message: drover may write only its own Secrets
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: drover-tokens
  labels: {{ include "drover.labels" . }}
spec:
  policyName: drover-tokens
  validationActions: [Deny]
