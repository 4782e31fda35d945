#!/bin/bash
# Packs a drover binary as DIR/drover_VERSION_ARCH.deb. The same commit and binary give the same package.
#
# usage: [DEB_COMPRESSION=xz] deb.sh BINARY VERSION DIR [NATIVE]
#        deb.sh version VERSION        prints the Debian form of a version
#
# NATIVE is a drover that runs on this machine, to generate the manual pages and completions if BINARY is cross-built.
set -euo pipefail
. "$(dirname "$0")/functions.sh"

if [ "$1" = version ]; then
	debian_version "$2"
	exit
fi

binary=$(realpath "$1") native=$(realpath "${4:-$1}") out=$(realpath -m "$3")
cd "$tree"
unset DROVER_SOCKET
# Go and Debian use the same names for these two architectures.
arch=$(${GO:-go} version -m "$binary" | sed -n 's/^\tbuild\tGOARCH=//p')
[[ $arch =~ ^(amd64|arm64)$ ]] || die "$1 is built for '$arch'; drover supports amd64 and arm64"
begin

place "$binary" usr/bin/drover 755
place configs/deps.sh usr/lib/drover/deps.sh 755
for patch in configs/criu/*.patch; do place "$patch" "usr/lib/drover/criu/${patch##*/}"; done
place configs/systemd/drover-agent.service usr/lib/systemd/system/drover-agent.service
place "$package/sysctl.conf" usr/lib/sysctl.d/50-drover.conf
place "$package/modules.conf" usr/lib/modules-load.d/drover.conf
place "$package/networkd.conf" usr/lib/systemd/networkd.conf.d/50-drover.conf
place "$package/devices.network" usr/lib/systemd/network/10-drover.network
place "$package/networkmanager.conf" usr/lib/NetworkManager/conf.d/10-drover.conf
place "$package/default" etc/default/drover
place "$package/overrides" usr/share/lintian/overrides/drover
for file in configs/kubernetes/chart/monitoring/*; do place "$file" "usr/share/drover/monitoring/${file##*/}"; done

completion() { mkdir -p "$(dirname "$root/$2")"; "$native" completion "$1" >"$root/$2"; }
completion bash usr/share/bash-completion/completions/drover
completion zsh usr/share/zsh/vendor-completions/_drover
completion fish usr/share/fish/vendor_completions.d/drover.fish
"$native" man "$root/usr/share/man/man1"
gzip -9n "$root"/usr/share/man/man1/*.1

doc=usr/share/doc/drover
place "$package/copyright" $doc/copyright
"$package/notices.sh" "$binary" | compress $doc/third-party-notices.gz
# The pages keep the repository's layout, so that their links work.
for page in README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md docs/*.md docs/*/*; do place "$page" "$doc/$page"; done
place configs/agent.example.yaml $doc/examples/agent.yaml
place test/workload/redis.yaml $doc/examples/redis.yaml
place configs/examples/visits.yaml $doc/examples/visits.yaml
compress $doc/changelog.gz <CHANGELOG.md

echo /etc/default/drover >"$root/DEBIAN/conffiles"
for script in postinst prerm postrm; do place "$package/$script" DEBIAN/$script 755; done
finish "$package/control" "$(debian_version "$2")" "$arch" "$out"
