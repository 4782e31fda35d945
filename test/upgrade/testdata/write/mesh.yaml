{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {PASSWORD: tulip}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {COLOR: blue}}
---
apiVersion: v1
kind: Pod
metadata: {name: sleeper}
spec:
  containers:
    - name: main
      image: sleeper
      command: [/sleeper]
      envFrom: [{secretRef: {name: login}}, {configMapRef: {name: settings}}]
      volumeMounts: [{name: scratch, mountPath: /scratch}]
  volumes: [{name: scratch, emptyDir: {}}]
