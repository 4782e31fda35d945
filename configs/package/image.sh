#!/bin/bash
# Packs the programs in DIR and the patched CRIU as DIR/drover-image.tar, and the Helm chart as DIR/drover-chart.tgz.
#
# usage: image.sh VERSION DIR
set -euo pipefail
. "$(dirname "$0")/functions.sh"
PATH=$PATH:/usr/sbin:/sbin
go=${GO:-go}
tag=${1//[^A-Za-z0-9._-]/-} dir=$2

begin
rmdir "$root/DEBIAN"
bin=opt/drover/bin
doc=usr/share/doc
for program in drover drover-node drover-runtime drover-cni; do place "$dir/$program" $bin/$program 755; done

# The settings that the package gives a plain host, laid out as they go under a node's /run.
run=opt/drover/run
place "$package/sysctl.conf" $run/sysctl.d/50-drover.conf
place "$package/modules.conf" $run/modules-load.d/drover.conf
place "$package/networkd.conf" $run/systemd/networkd.conf.d/50-drover.conf
place "$package/devices.network" $run/systemd/network/10-drover.network
place "$package/networkmanager.conf" $run/NetworkManager/conf.d/10-drover.conf

# The C programs run on the node, whose distribution is unknown, so they bring their loader and libraries. CRIU calls tar, gzip
# and ip, and the agent calls mkfs.ext4 and nsenter.
built=$("$tree/configs/deps.sh" criu-build)
programs=("$built/criu")
for program in tar gzip ip mkfs.ext4 nsenter; do
	programs+=("$(command -v $program)") || die "$program is missing; run make deps"
done
command -v patchelf >/dev/null || die "patchelf is missing; run make deps"
loader=$(patchelf --print-interpreter "$built/criu")
mapfile -t libraries < <({ echo "$loader"; ldd "${programs[@]}" | awk '$2 == "=>" {print $3}'; } | sort -u)
lib=lib-$(cat "${libraries[@]}" | sha256sum | cut -c 1-12)
for library in "${libraries[@]}"; do place "$library" "$bin/$lib/${library##*/}" 755; done
for program in "${programs[@]}"; do
	copy=$bin/${program##*/}
	place "$program" "$copy" 755
	strip --strip-debug "$root/$copy"
	# Unlike RUNPATH, RPATH also applies to the libraries' own dependencies.
	patchelf --set-interpreter "/var/lib/drover/bin/$lib/${loader##*/}" "$root/$copy"
	patchelf --force-rpath --set-rpath "/var/lib/drover/bin/$lib" "$root/$copy"
done

# Licences, and the source or where to get it.
place "$tree/LICENSE" $doc/drover/LICENSE
for program in drover drover-node; do (cd "$tree" && "$package/notices.sh" "$root/$bin/$program") | compress $doc/drover/NOTICES.$program.gz; done
place "$package/criu.copyright" $doc/drover-criu/copyright
source=usr/src/drover-criu
place "$built/criu.orig.tar.xz" $source/criu.orig.tar.xz
place "$tree/configs/deps.sh" $source/deps.sh 755
install -D -m 644 -t "$root/$source/criu" "$tree"/configs/criu/*.patch
# dpkg knows a file under /usr or without it, depending on the release.
files=$(realpath "${programs[@]:1}" "${libraries[@]}")
packages=$({ dpkg-query -S $files $(sed 's,^/usr,,' <<<"$files") 2>/dev/null || true; } | awk -F '[:,]' '!/^(local )?diversion/ {print $1}' | sort -u)
for name in $packages; do
	[ ! -e "/$doc/$name/copyright" ] || place "/$doc/$name/copyright" "$doc/$name/copyright"
done
cp -rL /usr/share/common-licenses "$root/usr/share"
{
	echo "Files in /$bin come from these packages of $(. /etc/os-release && echo "$PRETTY_NAME"); the programs' library paths are changed."
	echo "To get the source of one, run there: apt-get source NAME=VERSION"
	dpkg-query -W -f '${source:Package}=${source:Version}\n' $packages | sort -u
} >"$root/$doc/drover/PACKAGES"

archive=(tar --sort=name --owner=0 --group=0 --numeric-owner "--mtime=@$SOURCE_DATE_EPOCH")
"${archive[@]}" -cf "$work/root.tar" -C "$root" .
(cd "$tree" && $go run ./internal/kube/install/mkimage "$work/root.tar" "localhost/drover:$tag" "$work/image.tar")
mv "$work/image.tar" "$dir/drover-image.tar"
echo "kubernetes: $dir/drover-image.tar (localhost/drover:$tag)"

# A chart's version must be a semantic version.
version=${tag#v}
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+(-[A-Za-z0-9.-]+)?$ ]] || version=0.0.0+${tag//[._]/-}
cp -r "$tree/configs/kubernetes/chart" "$work/drover"
sed -i "s/^version: .*/version: $version/; s/^appVersion: .*/appVersion: \"$tag\"/" "$work/drover/Chart.yaml"
"${archive[@]}" -czf "$dir/drover-chart.tgz" -C "$work" drover
echo "kubernetes: $dir/drover-chart.tgz"
