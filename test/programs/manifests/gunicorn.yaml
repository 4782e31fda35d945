# Two of gunicorn's default workers, which serve one request at a time. The other clients wait in the accept queue.
apiVersion: v1
kind: Pod
metadata:
  name: gunicorn
spec:
  containers:
    - name: gunicorn
      image: gunicorn
      command: [/bin/dash, -euc]
      args:
        - |
          cat > /app.py <<END
          import time

          def application(environ, respond):
              time.sleep(0.02)  # the work of a request
              with open("/data/requests", "a") as log:
                  log.write("served\n")
              respond("200 OK", [])
              return [b"the file"]
          END
          exec gunicorn --bind :80 --workers 2 --error-logfile /data/gunicorn.log app
      volumeMounts: [{name: data, mountPath: /data}]
      resources:
        limits:
          memory: 512Mi
  volumes: [{name: data, emptyDir: {}}]
