# What the release applies before an upgrade.
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {PASSWORD: tulip}
---
apiVersion: v1
kind: Service
metadata: {name: counter}
spec:
  type: NodePort
  selector: {app: counter}
  ports: [{port: 6379, nodePort: 30379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: counter}
spec:
  serviceName: counter
  selector: {matchLabels: {app: counter}}
  template:
    metadata: {labels: {app: counter}}
    spec:
      containers:
        - {name: redis, image: redis, command: [redis-server, --protected-mode, "no", --save, ""]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: vault}
spec:
  selector: {matchLabels: {app: vault}}
  template:
    metadata: {labels: {app: vault}}
    spec:
      nodeSelector: {drover.dev/node: nyc}
      containers:
        - {name: redis, image: redis, command: [redis-server, --requirepass, $(PASSWORD)], envFrom: [{secretRef: {name: login}}]}
---
apiVersion: v1
kind: Pod
metadata:
  name: bank
  annotations: {drover.dev/failover: standby, drover.dev/standby-every: 2s}
spec:
  # The pod runs on one plain node, and the other keeps its standby.
  nodeSelector: {role: plain}
  containers:
    - name: redis
      image: redis
      command: [redis-server, --save, "", --dir, /tmp, --requirepass, $(REDISCLI_AUTH)]
      env: [{name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: login, key: PASSWORD}}}]
