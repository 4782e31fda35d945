#!/bin/bash
# Compiles the patched CRIU, and packs it with its complete source as DIR/drover-criu_CRIUVERSION+VERSION_ARCH.deb. For this
# machine's architecture it uses this machine's libraries, and for another those of Debian 12.
#
# usage: [DEB_COMPRESSION=xz] criu-deb.sh VERSION DIR [ARCH]
set -euo pipefail
. "$(dirname "$0")/functions.sh"

native=$(dpkg --print-architecture)
arch=${3:-$native}

# The script runs itself again in the builder. The mounts end with their namespace.
if [ "$arch" != "$native" ] && [ -z "${CRIU_CROSS:-}" ]; then
	[ "$(id -u)" = 0 ] || die "compiling CRIU for $arch needs root, for a chroot; run again with sudo"
	builder=$("$tree/configs/deps.sh" criu-builder "$arch")
	mkdir -p "$2"
	exec unshare --mount sh -ec 'mount --bind -o ro "$1" "$0/srv"; mount --bind "$2" "$0/mnt"; mount -t proc proc "$0/proc"
		shift 2; exec chroot "$0" "$@"' "$builder" "$tree" "$2" \
		env -i PATH=/usr/bin:/usr/sbin SOURCE_DATE_EPOCH="$SOURCE_DATE_EPOCH" DEB_COMPRESSION="${DEB_COMPRESSION:-}" SHOWN_DIR="$(realpath "$2")" \
		CRIU_SOURCE=/criu.orig.tar.xz CRIU_CROSS="$(chroot "$builder" dpkg-architecture -a "$arch" -q DEB_HOST_GNU_TYPE 2>/dev/null)" \
		/srv/configs/package/criu-deb.sh "$1" /mnt "$arch"
fi

begin
built=$("$tree/configs/deps.sh" criu-build)
version=$(sed -n 's/^criu_pin=//p' "$tree/configs/deps.sh")

place "$built/criu" usr/libexec/drover/criu 755
"${CRIU_CROSS:+$CRIU_CROSS-}strip" --strip-debug "$root/usr/libexec/drover/criu"
# deps.sh compares this list with its own patches.
mkdir -p "$root/usr/share/drover-criu"
(cd "$tree/configs/criu" && sha256sum -- *.patch) >"$root/usr/share/drover-criu/criu-patches"

# The GPL requires the source. It is not under /usr/share/doc, which minimal systems do not install.
source=usr/src/drover-criu
place "$built/criu.orig.tar.xz" $source/criu.orig.tar.xz
place "$tree/configs/deps.sh" $source/deps.sh 755
for patch in "$tree"/configs/criu/*.patch; do place "$patch" "$source/criu/${patch##*/}"; done

doc=usr/share/doc/drover-criu
place "$package/criu.copyright" $doc/copyright
for licence in COPYING images/LICENSE; do
	printf '\n==== %s of CRIU %s ====\n\n' $licence "$version"
	tar -xJOf "$built/criu.orig.tar.xz" --wildcards --no-wildcards-match-slash "*/$licence"
done >>"$root/$doc/copyright"

# dpkg-shlibdeps runs only in a directory that has debian/control.
install -D /dev/null "$work/debian/control"
libraries=$(cd "$work" && DEB_HOST_ARCH=$arch dpkg-shlibdeps --warnings=0 -O root/usr/libexec/drover/criu)
sed "s/@LIBRARIES@/${libraries#shlibs:Depends=}/" "$package/criu.control" >"$work/control"
finish "$work/control" "$version+$(debian_version "$1")" "$arch" "$2"
