# A terminal multiplexer and an interactive shell, each on a pseudo-terminal.
apiVersion: v1
kind: Pod
metadata:
  name: tmux
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: tmux
      image: tmux
      command: [/bin/dash, -euc]
      args:
        - |
          mkdir -p /etc /tmp
          printf "root:x:0:0::/:/bin/bash\n" > /etc/passwd
          printf "set -g status off\nset -g default-terminal screen\nset -g default-command 'PS1=ready: bash --norc'\n" > /etc/tmux.conf
          export TERM=xterm LANG=C.UTF-8
          exec socat TCP-LISTEN:7000,fork EXEC:tmux,pty,setsid,ctty,stderr,rawer
