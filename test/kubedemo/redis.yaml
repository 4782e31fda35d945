apiVersion: v1
kind: Pod
metadata:
  name: redis
  labels: {app: redis}
spec:
  runtimeClassName: drover
  containers:
    - name: redis
      image: localhost/redis:1
      command: [redis-server]
      args: [--protected-mode, "no", --save, "", --dir, /tmp]
      resources:
        limits:
          memory: 512Mi
---
apiVersion: v1
kind: Service
metadata:
  name: redis
spec:
  type: NodePort
  selector: {app: redis}
  ports: [{port: 6379, nodePort: 30379}]
