#!/bin/sh
# Stands in for systemd on a node of the lab. Each service behaves as with Restart=always and KillMode=process, has a cgroup of
# its own, and logs to /var/log/NAME.log.
set -eu
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

supervise() {
	for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/*; do
		# A new cpuset takes no process until it is configured.
		[ -e "$hierarchy/init/cgroup.procs" ] && [ "${hierarchy##*/}" != cpuset ] || continue
		mkdir -p "$hierarchy/system.slice/$name.service"
		echo $$ >"$hierarchy/system.slice/$name.service/cgroup.procs"
	done
	cd /
	while :; do
		while [ -e "$state/stopped" ]; do sleep 0.2; done
		sh -c 'echo $$ >"$1"; . "$2"' sh "$state/pid" "$command" || echo "$name exited with status $?"
		rm -f "$state/pid"
		[ -e "$state/stopped" ] || sleep 1
	done
}

pid() { cat "$state/pid" 2>/dev/null || true; }
running() { [ -n "$(pid)" ]; }
ended() { [ "$(pid)" != "$1" ]; }

# within SECONDS COMMAND...
within() {
	tries=$(($1 * 20))
	shift
	until "$@"; do
		[ $((tries -= 1)) -gt 0 ] || return 1
		sleep 0.05
	done
}

# end SIGNAL: an API server with open watches would take a minute to shut down, so SIGKILL follows soon.
end() {
	old=$(pid)
	[ -n "$old" ] || return 0
	kill "-$1" "$old" 2>/dev/null || true
	within 2 ended "$old" || { kill -KILL "$old" 2>/dev/null || true; within 30 ended "$old"; }
}

start() {
	if mkdir "$state" 2>/dev/null; then
		setsid --fork env -i "$0" supervise "$name" </dev/null >>"/var/log/$name.log" 2>&1
	fi
	rm -f "$state/stopped"
	within 30 running
}

verb=
for name; do
	case $name in -*) continue ;; esac
	[ -n "$verb" ] || { verb=$name; continue; }
	name=${name%.service}
	command=/etc/kubernetes/services/$name state=/run/lab/$name
	[ -f "$command" ] || { echo "systemctl: no service $name; this node has:" $(ls /etc/kubernetes/services) >&2; exit 4; }
	case $verb in
	start) start ;;
	stop) touch "$state/stopped"; end TERM ;;
	restart) end TERM; start ;;
	kill) end KILL ;;
	is-active) if running; then echo active; else echo inactive; exit 3; fi ;;
	supervise) supervise ;;
	*) break ;;
	esac
	handled=yes
done
[ -n "${handled:-}" ] || { echo "usage: systemctl start|stop|restart|kill|is-active SERVICE..." >&2; exit 2; }
