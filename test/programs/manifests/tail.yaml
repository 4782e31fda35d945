# A log follower. It prints the whole file again if it takes the file for a new one.
apiVersion: v1
kind: Pod
metadata:
  name: tail
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: tail
      image: tail
      command: [/bin/dash, -euc]
      args:
        - |
          mkdir -p /logs
          printf '#!/bin/dash\n: > /logs/app.log\ntail -F /logs/app.log 2>&1 &\nexec cat >> /logs/app.log\n' > /follow
          chmod +x /follow
          exec socat TCP-LISTEN:7000,fork EXEC:/follow
