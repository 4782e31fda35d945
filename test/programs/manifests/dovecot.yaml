# Debian's configuration of Dovecot, without TLS and with one account, whose mail is on a volume. A session compares the inode
# and device numbers of its index.
apiVersion: v1
kind: Pod
metadata:
  name: dovecot
  annotations:
    storage.drover.dev/file-identity: keep
spec:
  containers:
    - name: dovecot
      image: dovecot
      command: [/bin/dash, -euc]
      args:
        - |
          printf '%s::/:\n' root:x:0:0 dovecot:x:98:98 dovenull:x:99:99 > /etc/passwd
          printf '%s:\n' root:x:0 mail:x:8 dovecot:x:98 dovenull:x:99 > /etc/group
          install -d -o 1000 -g 1000 /data/ann
          cd /etc/dovecot
          cp -r /usr/share/dovecot/dovecot.conf /usr/share/dovecot/conf.d .
          echo "ssl = no" > conf.d/10-ssl.conf
          echo "ann:{plain}secret:1000:1000::/data/ann" > users
          printf '%s passwd-file {\n passwd_file_path = /etc/dovecot/users\n}\n' passdb userdb > conf.d/auth-system.conf.ext
          cat > local.conf <<END
          protocols = imap
          auth_allow_cleartext = yes
          log_path = /data/dovecot.log
          mail_driver = maildir
          mail_home = /data/ann
          mail_path = /data/ann/Maildir
          mail_inbox_path = /data/ann/Maildir
          END
          exec dovecot -F
      volumeMounts: [{name: data, mountPath: /data}]
      resources:
        limits:
          memory: 512Mi
  volumes: [{name: data, emptyDir: {}}]
