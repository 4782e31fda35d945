# A visit counter in three tiers that find each other by name. docs/start/example.md walks through it.
#
#   client -> port 30080 of any node -> web (nginx) -> api (Python) -> db (Redis)
#
# No tier retries a request, so a connection that broke in a move would show as an error.
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  selector: {app: web}
  ports: [{port: 80, targetPort: http, nodePort: 30080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      securityContext: {runAsUser: 65534, runAsGroup: 65534}
      containers:
        - name: nginx
          image: nginx:1
          command: [nginx, -e, stderr, -c, /app/nginx.conf]
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {tcpSocket: {port: http}, periodSeconds: 2}
          volumeMounts:
            - {name: app, mountPath: /app}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: app, configMap: {name: web}}
        - {name: tmp, emptyDir: {}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  nginx.conf: |
    daemon off;
    pid /tmp/nginx.pid;
    events {}
    http {
      access_log off;
      keepalive_requests 1000000;
      client_body_temp_path /tmp/body;
      proxy_temp_path /tmp/proxy;
      fastcgi_temp_path /tmp/fastcgi;
      scgi_temp_path /tmp/scgi;
      uwsgi_temp_path /tmp/uwsgi;
      upstream backend {
        server api;
        keepalive 8;
        keepalive_requests 10;  # reconnect often, so that new replicas get their share
      }
      server {
        listen 8080;
        location / {
          proxy_pass http://backend;
          proxy_http_version 1.1;
          proxy_set_header Connection "";
          proxy_next_upstream off;
        }
      }
    }
---
apiVersion: v1
kind: Service
metadata: {name: api}
spec:
  selector: {app: api}
  ports: [{port: 80, targetPort: http}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: api}
spec:
  selector:
    matchLabels: {app: api}
  template:
    metadata:
      labels: {app: api}
    spec:
      securityContext: {runAsUser: 65534, runAsGroup: 65534}
      containers:
        - name: python
          image: python:3-slim
          command: [python3, /app/api.py]
          ports: [{name: http, containerPort: 8000}]
          readinessProbe: {httpGet: {port: http, path: /ready}, periodSeconds: 2, timeoutSeconds: 5}
          volumeMounts: [{name: app, mountPath: /app}]
      volumes: [{name: app, configMap: {name: api}}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: api}
data:
  api.py: |
    """Answers each GET with how often its path has been visited."""
    import http.server, signal, socket, sys

    class Visits(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1  # send the headers and the body together
        db = None  # one connection to the database for each connection from nginx

        def do_GET(self):
            self.db = self.db or socket.create_connection(("db", 6379)).makefile("rwb")
            key = self.path.encode()
            self.db.write(b"*2\r\n$4\r\nINCR\r\n$%d\r\n%s\r\n" % (len(key), key))
            self.db.flush()
            body = b"%d\n" % int(self.db.readline().removeprefix(b":"))
            self.send_response_only(200)
            self.send_header("Content-Length", len(body))
            self.end_headers()
            self.wfile.write(body)

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 128

    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    Server(("", 8000), Visits).serve_forever()
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  clusterIP: None
  selector: {app: db}
  ports: [{name: redis, port: 6379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
    spec:
      containers:
        - name: redis
          image: redis:7
          command: [redis-server, --dir, /data, --appendonly, "yes", --protected-mode, "no"]
          ports: [{name: redis, containerPort: 6379}]
          readinessProbe: {tcpSocket: {port: redis}, periodSeconds: 2}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Mi}}
---
# Only web may call the API, and the API may call only the database.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: api}
spec:
  podSelector:
    matchLabels: {app: api}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: web}}}]
      ports: [{port: http}]
  egress:
    - to: [{podSelector: {matchLabels: {app: db}}}]
      ports: [{port: redis}]
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
---
# Only the API may call the database, which calls nobody.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec:
  podSelector:
    matchLabels: {app: db}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: api}}}]
      ports: [{port: redis}]
