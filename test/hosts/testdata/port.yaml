apiVersion: v1
kind: Pod
metadata: {name: port, labels: {app: port}}
spec:
  runtimeClassName: drover
  nodeName: h1
  containers: [{name: redis, image: "localhost/redis:1", ports: [{containerPort: 6379, hostPort: 6380}]}]
