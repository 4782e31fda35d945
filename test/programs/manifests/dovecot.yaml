# A mail server. Its processes pass descriptors, and compare inode numbers to notice a replaced index or lock file.
apiVersion: v1
kind: Pod
metadata:
  name: dovecot
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: dovecot
      image: dovecot
      command: [/bin/dash, -euc]
      args:
        - |
          mkdir -p /etc /run /tmp /var/lib/dovecot /mail
          printf "root:x:0:0::/:/bin/dash\ndovecot:x:100:100::/:/bin/false\ndovenull:x:101:101::/:/bin/false\n" > /etc/passwd
          printf "root:x:0:\ndovecot:x:100:\ndovenull:x:101:\n" > /etc/group
          chown 1000:1000 /mail
          cat > /run/dovecot.conf <<'END'
          protocols = imap
          listen = *
          ssl = no
          disable_plaintext_auth = no
          log_path = /dev/stderr
          mail_location = mdbox:/mail/box
          passdb {
            driver = static
            args = password=drover
          }
          userdb {
            driver = static
            args = uid=1000 gid=1000 home=/mail
          }
          END
          exec /usr/sbin/dovecot -F -c /run/dovecot.conf
