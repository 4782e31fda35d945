apiVersion: v1
kind: PersistentVolume
metadata: {name: db}
spec:
  capacity: {storage: 100Mi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  local: {path: /srv}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [h1]}]}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      runtimeClassName: drover
      containers:
        - name: redis
          image: localhost/redis:1
          args: [--appendonly, "yes", --appendfsync, always]
          volumeMounts: [{name: data, mountPath: /tmp}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: local, resources: {requests: {storage: 100Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, clusterIP: 10.96.0.53, selector: {app: db}, ports: [{port: 6379, nodePort: 30003}]}
