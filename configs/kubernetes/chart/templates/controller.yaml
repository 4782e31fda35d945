# The agent that holds this Lease does the work that belongs to no node.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: drover-leader
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
---
# The agents fill this in with the certificate of the eviction webhook, and renew it.
apiVersion: v1
kind: Secret
metadata:
  name: drover-eviction
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
---
apiVersion: v1
kind: Service
metadata:
  name: drover-eviction
  namespace: {{ .Release.Namespace }}
  labels: {{ include "drover.labels" . }}
spec:
  selector: {app.kubernetes.io/name: drover, app.kubernetes.io/component: node}
  ports:
    - {name: https, port: 443, targetPort: {{ .Values.cluster.webhookPort }}}
---
# Moves pods with the annotation drover.dev/on-eviction instead of evicting them. The agents set caBundle and the path.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: drover-eviction
  labels: {{ include "drover.labels" . }}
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
      service: {name: drover-eviction, namespace: {{ .Release.Namespace }}}
