# Ordinary pods. The friend relays its host ports to the Services, so its connections come from the bridge that the pods leave.
apiVersion: v1
kind: Pod
metadata: {name: friend, labels: {app: friend}}
spec:
  nodeName: h1
  containers:
    - name: relay
      image: localhost/pause:1
      command: [sh, -c, "for n in 1 2 3; do nc -ll -p 700$n -e nc 10.96.0.5$n 6379 & done; wait"]
      ports: [{containerPort: 7001, hostPort: 7001}, {containerPort: 7002, hostPort: 7002}, {containerPort: 7003, hostPort: 7003}]
---
apiVersion: v1
kind: Pod
metadata: {name: stranger-h1, labels: {app: stranger-h1}}
spec: {nodeName: h1, containers: [{name: idle, image: "localhost/pause:1"}]}
---
apiVersion: v1
kind: Pod
metadata: {name: stranger-h2, labels: {app: stranger-h2}}
spec: {nodeName: h2, containers: [{name: idle, image: "localhost/pause:1"}]}
