#!/bin/bash
# Makes what a guest boots from: DIR/disk.img, DIR/vmlinuz, DIR/initrd, and DIR/key to log in with. The guest is a plain
# Debian with systemd and without any of the packages that drover depends on; those are in a repository of its own, so that apt
# installs them without a network. Nothing is mounted here: the file system is filled by mke2fs.
# A node has containerd and AppArmor instead of the repository, and DIR/root.tar instead of the disk: node-disk.sh completes it.
# An arm64 host has a second kernel, with pages of 16 KiB: DIR/vmlinuz-16k and DIR/initrd-16k.
#
# usage: image.sh SUITE DIR MIRROR host|node|arm64
set -euo pipefail

suite=$1 mirror=$3 kind=$4
mkdir -p "$2"
dir=$(realpath "$2")
root=$dir/root
kernels=$dir/kernels handler=/proc/sys/fs/binfmt_misc/drover-arm64
rm -rf "$root" "$kernels" "$dir/initrd.d" "$dir/disk.img" "$dir/root.tar"
trap 'rm -rf "$root" "$kernels" "$dir/initrd.d"; [ "$kind" != arm64 ] || [ ! -e $handler ] || echo -1 >$handler' EXIT

# What the guest has, and what it can install besides, with what that recommends.
base=systemd,systemd-sysv,dbus,udev,kmod,iproute2,iputils-ping,nftables,procps,openssh-server,e2fsprogs,xfsprogs
depends='runc conmon criu chrony'
if [ "$kind" = node ]; then
	base+=,linux-sysctl-defaults,apparmor,iptables,conntrack,containerd depends=
fi

busybox=$(command -v busybox) foreign=()
if [ "$kind" = arm64 ]; then
	# The packages' scripts run under user-mode emulation. The magic is that of an ELF file for AArch64; see elf(5).
	[ -e ${handler%/*}/register ] || mount -t binfmt_misc binfmt_misc ${handler%/*}
	[ -e $handler ] || printf ':%s:M:16:%s:%s:%s:F' ${handler##*/} '\x02\x00\xb7\x00' '\xfe\xff\xff\xff' \
		"${dir%/*}/qemu-arm64/usr/bin/qemu-aarch64" >${handler%/*}/register
	foreign=(--architectures=arm64 --skip=check/qemu) busybox=$kernels/usr/bin/busybox
else
	base+=,linux-image-cloud-amd64
fi

quiet=(--aptopt='APT::Install-Recommends "false"' --aptopt='Acquire::Languages "none"' --dpkgopt=force-unsafe-io)
for tree in man locale doc; do quiet+=(--dpkgopt="path-exclude=/usr/share/$tree/*"); done
mmdebstrap --quiet --mode=root --variant=minbase --format=directory "${quiet[@]}" "${foreign[@]}" --skip=cleanup/apt \
	--include="$base" --customize-hook='chroot "$1" apt-get clean; rm "$1/etc/apt/apt.conf.d/99mmdebstrap"' \
	--customize-hook="chroot \"\$1\" apt-get install --yes --quiet=2 --download-only $depends" "$suite" "$root" "$mirror"

# The kernels are only unpacked, because their scripts would take the emulation minutes.
if [ "$kind" = arm64 ]; then
	mmdebstrap --quiet --mode=root --variant=extract --format=directory "${quiet[@]}" "${foreign[@]}" \
		--include=linux-image-cloud-arm64,linux-image-arm64-16k,busybox-static "$suite" "$kernels" "$mirror"
	rm -rf "$kernels"/usr/lib/modules/*/kernel/{sound,drivers/{gpu,iio,media,net/{ethernet,wireless}}}
	mv "$kernels/usr/lib/modules" "$root/usr/lib/"
	mv "$kernels"/boot/* "$root/boot/"
	for kernel in "$root"/lib/modules/*; do depmod --basedir "$root" "${kernel##*/}"; done
fi

# A repository of just these: the emulation would take minutes for the lists of all of Debian.
if [ "$kind" != node ]; then
	mkdir "$root/srv/packages"
	mv "$root"/var/cache/apt/archives/*.deb "$root/srv/packages/"
	(cd "$root/srv/packages" && for deb in *.deb; do
		dpkg-deb --field "$deb"
		printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$deb" "$(stat --format=%s "$deb")" "$(sha256sum "$deb" | cut -d ' ' -f 1)"
	done >Packages)
	rm -rf "$root"/etc/apt/sources.list "$root"/etc/apt/sources.list.d/* "$root"/var/lib/apt/lists/* "$root"/var/cache/apt/*.bin
	echo 'deb [trusted=yes] file:/srv/packages ./' >"$root/etc/apt/sources.list"
	chroot "$root" apt-get --quiet=2 update
fi

[ -f "$dir/key" ] || ssh-keygen -q -t ed25519 -N '' -C drover -f "$dir/key"
install -d -m 700 "$root/root/.ssh"
install -m 600 "$dir/key.pub" "$root/root/.ssh/authorized_keys"
printf 'PermitRootLogin prohibit-password\nUseDNS no\nMaxSessions 100\n' >"$root/etc/ssh/sshd_config.d/hosts.conf"

# What the test has no use for would cost the emulation seconds at every boot.
units=$root/etc/systemd/system
ln -sf /lib/systemd/system/multi-user.target "$units/default.target"
for unit in systemd-timesyncd.service apt-daily.timer apt-daily-upgrade.timer e2scrub_all.timer e2scrub_reap.service fstrim.timer \
	dpkg-db-backup.timer systemd-pstore.service getty@tty1.service serial-getty@tty{S0,AMA0}.service; do
	ln -sf /dev/null "$units/$unit"
done
chroot "$root" systemctl --quiet enable systemd-networkd ssh
echo '/dev/vda / ext4 rw,noatime 0 1' >"$root/etc/fstab"
echo uninitialized >"$root/etc/machine-id"

# An initial RAM disk of busybox and the modules for the root disk: Debian's own takes the emulation several times as long.
initrd=$dir/initrd.d
mkdir -p "$initrd"/{bin,dev,modules,new}
cp "$busybox" "$initrd/bin/busybox"
cat >"$initrd/init" <<'INIT'
#!/bin/busybox sh
b=/bin/busybox
$b mount -t devtmpfs dev /dev
for module in /modules/*.ko; do $b insmod $module; done
tries=0
while [ ! -e /dev/vda ] && [ $tries -lt 100 ]; do $b sleep 0.1; tries=$((tries + 1)); done
$b mount -t ext4 -o rw,noatime /dev/vda /new || exec $b poweroff -f
$b mount --move /dev /new/dev
exec $b switch_root /new /sbin/init
INIT
chmod 755 "$initrd/init"
for kernel in $(ls "$root/lib/modules"); do
	rm -f "$initrd"/modules/*
	number=10
	for module in virtio_pci virtio_blk ext4 crc32c; do
		chroot "$root" modprobe --set-version "$kernel" --show-depends $module
	done | awk '$1 == "insmod" && !seen[$2]++ {print $2}' | while read -r file; do
		number=$((number + 1))
		case $file in
		*.xz) xz -dc "$root$file" >"$initrd/modules/$number.ko" ;;
		*) cp "$root$file" "$initrd/modules/$number.ko" ;;
		esac
	done
	case $kernel in *-16k) suffix=-16k ;; *) suffix= ;; esac
	(cd "$initrd" && find . | cpio --create --format=newc --quiet | gzip -1) >"$dir/initrd$suffix"
	cp "$root/boot/vmlinuz-$kernel" "$dir/vmlinuz$suffix"
done
rm -rf "${root:?}"/boot/*

if [ "$kind" = node ]; then
	tar --create --numeric-owner --file "$dir/root.tar.new" --exclude=./var/{lib,cache}/apt --directory "$root" .
	mv "$dir/root.tar.new" "$dir/root.tar"
	exit
fi
truncate -s 3G "$dir/disk.img.new"
mke2fs -q -t ext4 -O ^has_journal -m 0 -d "$root" "$dir/disk.img.new"
mv "$dir/disk.img.new" "$dir/disk.img"
