# An application whose pool grows with its clients. It commits each line to two databases, one for each kind of journal, and
# then echoes it. SQLite finds the locks of a process's other connections by the file's inode and device numbers.
apiVersion: v1
kind: Pod
metadata:
  name: sqlite-pool
  annotations:
    storage.drover.dev/file-identity: keep
spec:
  containers:
    - name: sqlite-pool
      image: sqlite-pool
      command: [/bin/dash, -euc]
      args:
        - |
          cat > /app.py <<END
          import signal, socketserver, sqlite3, sys

          def connect():
              pair = []
              for journal in "wal", "delete":
                  db = sqlite3.connect(f"/data/{journal}.db", timeout=600, isolation_level=None, check_same_thread=False)
                  db.executescript(f"pragma journal_mode = {journal}; create table if not exists lines (line, filler unique)")
                  pair.append(db)
              return pair

          def drain():
              while pool:
                  for db in pool.pop():
                      db.close()

          def reload(*_):
              drain()
              open("/run/reloaded", "w").close()

          class Session(socketserver.StreamRequestHandler):
              def handle(self):
                  try:
                      pair = pool.pop()
                  except IndexError:
                      pair = connect()
                  for line in self.rfile:
                      for db in pair:
                          db.execute("insert into lines values (?, randomblob(500))", [line])
                      self.wfile.write(line)
                  pool.append(pair)

          class Server(socketserver.ThreadingTCPServer):
              allow_reuse_address = daemon_threads = True

          pool = [connect()]
          signal.signal(signal.SIGHUP, reload)
          signal.signal(signal.SIGTERM, lambda *_: sys.exit(drain()))
          Server(("", 7000), Session).serve_forever()
          END
          exec python3 /app.py
      volumeMounts: [{name: data, mountPath: /data}]
      resources:
        limits:
          memory: 512Mi
  volumes: [{name: data, emptyDir: {}}]
