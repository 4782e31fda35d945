#!/bin/bash
# Makes DIR/disk.img, a Kubernetes node as kubeadm's manual sets one up, from image.sh's ROOT.tar, testdata/node and the
# credentials in DIR/kubernetes. The IMAGEs are imported here, which would take a guest minutes.
#
# usage: node-disk.sh ROOT.tar TOOLS DIR IMAGE...
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin

tools=$2/kubernetes runc=$2/runc-1.4 dir=$3 files=$(dirname "$0")/testdata/node
root=$dir/root
mkdir "$root"
trap 'rm -rf "$root"' EXIT
tar --extract --numeric-owner --file "$1" --directory "$root"
shift 3

install -t "$root/usr/bin" "$tools"/containerd-2/usr/bin/*
install "$runc" "$root/usr/sbin/runc"
install -t "$root/usr/local/bin" "$tools"/conda/bin/{kubelet,kube-proxy} "$tools"/pod-network/{flanneld,kube-network-policies} "$files/write-cni.sh"
install -D -t "$root/opt/cni/bin" "$tools"/conda/lib/cni/{bridge,host-local,portmap,loopback}
install -D -m 600 -t "$root/etc/kubernetes" "$dir"/kubernetes/* "$files"/{kubelet.yaml,flannel.json}
install -m 644 -t "$root/etc/systemd/system" "$files"/*.service
chroot "$root" systemctl --quiet enable containerd kubelet kube-proxy flanneld kube-network-policies

printf '%s\n' overlay br_netfilter >"$root/etc/modules-load.d/kubernetes.conf"
echo 'net.ipv4.ip_forward = 1' >"$root/etc/sysctl.d/kubernetes.conf"
printf '127.0.0.1 localhost\n10.77.0.1 h1\n10.77.0.2 h2\n' >"$root/etc/hosts"
rm -f "$root"/etc/{hostname,resolv.conf}
chroot "$root" containerd config default |
	sed -E -e "s,^( *sandbox = ).*,\1'localhost/pause:1'," -e s,/usr/lib/cni,/opt/cni/bin, -e /SystemdCgroup/d \
		-e '/runtimes\.runc\.options\]/a\            SystemdCgroup = true' >"$root/etc/containerd/config.toml"
# The pause image ignores SIGTERM, and a reboot waits for it.
echo DefaultTimeoutStopSec=5s >>"$root/etc/systemd/system.conf"
# Compiling the other profiles takes a guest minutes.
find "$root/etc/apparmor.d" -maxdepth 1 -type f ! -name runc -delete

# The namespaces take the mounts and containerd with them.
unshare --mount --net --pid --fork --kill-child bash -eu -s "$root" "$@" <<'IMPORT'
root=$1
shift
mount --bind "$root" "$root"
mount -t proc proc "$root/proc"
mount -t tmpfs run "$root/run"
mount --bind /dev "$root/dev"
chroot "$root" containerd --log-level=error </dev/null &
for _ in $(seq 600); do [ ! -S "$root/run/containerd/containerd.sock" ] || break; sleep 0.2; done
for image; do chroot "$root" ctr --namespace k8s.io images import --local - <"$image"; done
kill $!
wait
IMPORT

truncate -s 8G "$dir/disk.img"
mke2fs -q -t ext4 -O ^has_journal -m 0 -d "$root" "$dir/disk.img"
