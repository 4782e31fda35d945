# Debian's haproxy.cfg and the command line of its unit, with one site added. HAProxy renames its sockets after it binds them.
apiVersion: v1
kind: Pod
metadata:
  name: haproxy
spec:
  containers:
    - name: haproxy
      image: haproxy
      command: [/bin/dash, -euc]
      args:
        - |
          echo haproxy:x:99:99::/var/lib/haproxy: > /etc/passwd
          echo haproxy:x:99: > /etc/group
          mkdir -p /run/haproxy /var/lib/haproxy
          cat > /etc/haproxy/site.cfg <<END
          listen web
            bind :80
            server origin 127.0.0.1:8080
          frontend origin
            bind 127.0.0.1:8080
            http-request return status 200 content-type text/plain string "the file"
          END
          exec haproxy -Ws -f /etc/haproxy/haproxy.cfg -f /etc/haproxy/site.cfg -p /run/haproxy.pid -S /run/haproxy-master.sock
      resources:
        limits:
          memory: 512Mi
