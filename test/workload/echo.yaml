apiVersion: v1
kind: Pod
metadata:
  name: NAME
  labels: {echo: NAME}
spec:
  containers:
    - name: echo
      image: echo
      command: [/echo, ":7002"]
      securityContext:
        capabilities: {add: [NET_ADMIN]}
