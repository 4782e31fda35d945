# A message broker on Erlang's virtual machine, with its helper processes and a disk log.
apiVersion: v1
kind: Pod
metadata:
  name: rabbitmq
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: rabbitmq
      image: rabbitmq
      command: [/bin/dash, -euc]
      args:
        - |
          mkdir -p /etc/rabbitmq /tmp /var/lib/rabbitmq /var/log/rabbitmq
          printf "root:x:0:0::/var/lib/rabbitmq:/bin/dash\n" > /etc/passwd
          printf "loopback_users = none\nlog.console = true\nlog.console.level = warning\nlog.file = false\n" > /etc/rabbitmq/rabbitmq.conf
          export HOME=/var/lib/rabbitmq LANG=C.UTF-8 RABBITMQ_NODENAME=rabbit@localhost RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="+sbwt none"
          exec /usr/lib/rabbitmq/bin/rabbitmq-server
