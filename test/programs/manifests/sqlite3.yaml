# SQLite's shell, with the default rollback journal. It refuses to write if the database's inode number changes.
apiVersion: v1
kind: Pod
metadata:
  name: sqlite3
  annotations:
    move.drover.dev/accept: sqlite # each process has one connection
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: sqlite3
      image: sqlite3
      command: [/bin/dash, -euc]
      args:
        - |
          mkdir -p /data
          sqlite3 /data/beats.db "create table beats (n)"
          exec socat TCP-LISTEN:7000,fork EXEC:"sqlite3 -batch /data/beats.db",stderr
