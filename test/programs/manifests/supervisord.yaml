# Debian's supervisord.conf and the command line of its unit. Its one program echoes lines, and logs them through supervisord.
apiVersion: v1
kind: Pod
metadata:
  name: supervisord
spec:
  containers:
    - name: supervisord
      image: supervisord
      command: [/bin/dash, -euc]
      args:
        - |
          echo root:x:0:0::/root:/bin/dash > /etc/passwd
          cat > /etc/supervisor/conf.d/echo.conf <<END
          [program:echo]
          command=socat TCP-LISTEN:7000,fork,reuseaddr "EXEC:tee /dev/stderr"
          stderr_logfile=/data/echo.log
          END
          exec supervisord -n -c /etc/supervisor/supervisord.conf
      volumeMounts: [{name: data, mountPath: /data}]
      resources:
        limits:
          memory: 512Mi
  volumes: [{name: data, emptyDir: {}}]
