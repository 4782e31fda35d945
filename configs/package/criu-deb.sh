#!/bin/bash
# Compiles the patched CRIU for this machine's distribution and architecture, and packs it with its complete source as
# DIR/drover-criu_CRIUVERSION+VERSION_ARCH.deb.
#
# usage: [DEB_COMPRESSION=xz] criu-deb.sh VERSION DIR
set -euo pipefail
. "$(dirname "$0")/functions.sh"

begin
built=$("$tree/configs/deps.sh" criu-build)
version=$("$built/criu" --version | sed -n 's/^Version: //p')

place "$built/criu" usr/libexec/drover/criu 755
strip --strip-debug "$root/usr/libexec/drover/criu"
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
libraries=$(cd "$work" && dpkg-shlibdeps --warnings=0 -O root/usr/libexec/drover/criu)
sed "s/@LIBRARIES@/${libraries#shlibs:Depends=}/" "$package/criu.control" >"$work/control"
finish "$work/control" "$version+$(debian_version "$1")" "$(dpkg --print-architecture)" "$2"
