#!/bin/bash
# Runs a script with ROOT as its root directory. Its mounts and processes end with it.
#
# usage: enter.sh ROOT SCRIPT
set -euo pipefail

[ $$ = 1 ] || exec unshare --mount --propagation private --pid --fork --kill-child "$0" "$@"

mount --bind "$1" "$1"
cd "$1"
mount -t proc proc proc
mount -t tmpfs -o mode=755 run run
mount --rbind /sys sys
mount --rbind /dev dev
mkdir run/lock run/host
# chroot is not enough: a process that joins a mount namespace, as the lab's and runc's do, starts at that namespace's root.
pivot_root . run/host
hash -r
umount --lazy /run/host
cd /root
# This shell stays as process 1, to reap orphans.
env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive \
	bash -euo pipefail -c "$2" || exit
