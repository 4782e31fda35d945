apiVersion: v1
kind: Pod
metadata: {name: bare, labels: {app: bare}}
spec:
  runtimeClassName: drover
  nodeName: h1
  containers: [{name: redis, image: "localhost/redis:1"}]
---
apiVersion: v1
kind: Service
metadata: {name: bare}
spec: {type: NodePort, clusterIP: 10.96.0.51, selector: {app: bare}, ports: [{port: 6379, nodePort: 30001}]}
