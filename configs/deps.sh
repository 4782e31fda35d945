#!/bin/bash
# Installs drover's dependencies on Debian and Ubuntu. It skips what is already installed, so it is safe to repeat or to
# run twice at once. Packages come from the host's apt sources, Go programs from the Go module proxy, and CRIU's source
# from Debian's archive. It changes no host setting; `drover doctor` checks those.
#
# usage: deps.sh COMMAND
#   pods            what a host needs to run pods; keeps any CRIU that works
#   criu            compile and install the patched CRIU, for hosts without the drover-criu package
#   host            both, and what the build, the demo and the tests need
#   test-hosts      what the QEMU tests need
#   test-arm64      the same, and QEMU for arm64
#   kubernetes [1.7]  what `drover lab up --kubernetes` needs, into the tools directory; with 1.7, that containerd too
#   pod-network     flanneld and kube-network-policies for the test clusters, into the tools directory
#   kubernetes-hosts  what the Kubernetes tests under QEMU need
#   prometheus      Prometheus and promtool for the tests, into the tools directory; it installs no service
#   chromium        the browser for the tests of the web view
#   journald        systemd's programs, for the test of the logs
#   criu-build      compile the patched CRIU without installing it, and print its directory
#   criu-unpatched  the same without the patches
#   criu-builder ARCH  make a Debian system that cross-compiles CRIU for arm64 or amd64, and print its directory
#   mirror          print the URL of a Debian mirror
#   go, golangci-lint, govulncheck, checkpointctl, protoc: that tool
set -euo pipefail

# The drover-criu package installs CRIU here, and drover prefers it to the one in PATH.
criu_package_dir=/usr/libexec/drover

export PATH=$criu_package_dir:$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin LC_ALL=C DEBIAN_FRONTEND=noninteractive
unset CDPATH

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

go_need=1.27
criu_need=4.1
# The CRIU that drover is tested with, and its checksum as in Debian's criu_4.2.1-1.dsc.
criu_pin=4.2.1
criu_pin_sha256=29ec0ee09e296479fe7048c80980e8ef1d0684d0b0204c2b101dfea19f6725b9
golangci_pin=2.16.0
govulncheck_pin=1.11.0
checkpointctl_pin=1.7.0

cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/drover
tools=${TOOLS:-$cache/tools}
apt_options=(-qq -o DPkg::Lock::Timeout=300 -o Acquire::Retries=3 -o Acquire::http::Timeout=30 -o APT::Sandbox::User=root)
tmp=

say() { printf 'deps: %-15s %s\n' "$1:" "$2"; }
die() { printf 'deps: %s: %s\n' "$1" "$2" >&2; exit 1; }

# at_least HAVE NEED: whether version HAVE is NEED or newer.
at_least() { [ -n "$1" ] && printf '%s\n%s\n' "$2" "$1" | sort -V -C; }

# scratch creates the directory $tmp, which is removed when the script exits.
scratch() {
	[ -z "$tmp" ] || return 0
	tmp=$(mktemp -d "${TMPDIR:-/tmp}/drover-deps.XXXXXX")
	# Builds run programs from this directory. If /tmp is mounted noexec, use the tools directory instead.
	install -m 700 /dev/null "$tmp/program"
	if [ ! -x "$tmp/program" ]; then
		rm -r "$tmp"
		mkdir -p "$tools"
		tmp=$(mktemp -d "$tools/.build.XXXXXX")
	fi
	trap 'rm -rf "$tmp"' EXIT
	trap 'exit 130' INT
	trap 'exit 143' TERM HUP
}

# alone LOCK-FILE: waits for the lock, and holds it until the script exits.
alone() {
	mkdir -p "$(dirname "$1")"
	exec 9>"$1"
	flock -n 9 || { say wait "another deps.sh is running"; flock -w 1800 9 || die wait "the other deps.sh did not finish in 30 minutes"; }
}

need_root() {
	[ "$(id -u)" = 0 ] || die "$1" "missing, and installing it needs root; run again with sudo"
}

apt_updated=
apt_install() {
	command -v apt-get >/dev/null || die "$1" "missing, and this host has no apt; install the equivalents of: $*"
	if [ -z "$apt_updated" ]; then
		say apt "reading the package lists"
		apt-get "${apt_options[@]}" update >/dev/null || say apt "some package lists could not be read; continuing with the others"
		apt_updated=yes
	fi
	scratch
	apt-get "${apt_options[@]}" install -y --no-install-recommends "$@" >"$tmp/apt.log" 2>&1 9>&- || {
		tail -n 20 "$tmp/apt.log" >&2
		die apt "could not install $*; is the network up, and are this host's apt sources right?"
	}
}

# ---- Host programs --------------------------------------------------------------------------------------

# program, Debian package, why
programs_pods='
runc      runc          it starts, freezes and restores the containers
conmon    conmon        it holds the containers'"'"' stdio and exit codes while the agent restarts
'
programs_host=$programs_pods'
mmdebstrap mmdebstrap   it builds the root file systems of the demo and the tests
ip        iproute2      the tests inspect the network with it
nft       nftables      CRIU locks the network with its library; the tests inspect its tables
git       git           the build reads its version from it
mkfs.ext4 e2fsprogs     it formats the images that keep inode numbers, and the disks of the lab
mkfs.xfs  xfsprogs      the tests need a file system with reflinks
iptables-nft iptables   the tests of doctor write firewall rules as Docker does
bird      bird2         it is the router in the tests of BGP
curl      curl          it is the client in the example of the manual, which a test runs
patchelf  patchelf      it makes the programs in the Kubernetes image use their own libraries
strace    strace        the tests slow an agent down with it, as a slow disk would
gcc       gcc           the race detector of go test needs a C compiler
'
programs_hosts='
mmdebstrap mmdebstrap   it builds the root file systems of the emulated hosts
mke2fs    e2fsprogs     it formats their disks
cpio      cpio          it packs their initrd
busybox   busybox-static it mounts their disk when they boot
xz        xz-utils      it unpacks their kernel modules
ssh       openssh-client the tests run commands on them with it
dpkg-deb  dpkg          it packs drover
git       git           the build reads its version from it
'
programs=

version_of() {
	case $1 in
	runc) runc --version | awk '{print $3; exit}' ;;
	conmon) conmon --version | awk '{print $3; exit}' ;;
	mmdebstrap) mmdebstrap --version | awk '{print $2; exit}' ;;
	ip) ip -V | sed -n 's/.*iproute2-\([^, ]*\).*/\1/p' ;;
	nft | iptables-nft | patchelf | curl) $1 --version | awk '{print $2; exit}' ;;
	depmod | fdtput) $1 --version | awk '{print $NF; exit}' ;;
	strace) strace -V | awk '{print $NF; exit}' ;;
	git) git --version | awk '{print $3; exit}' ;;
	gcc) gcc -dumpfullversion ;;
	bird) bird --version 2>&1 | awk '{print $3; exit}' ;;
	mke2fs | mkfs.ext4) $1 -V 2>&1 | awk '{print $2; exit}' ;;
	mkfs.xfs) mkfs.xfs -V | awk '{print $3; exit}' ;;
	cpio | xz) $1 --version | awk '{print $NF; exit}' ;;
	busybox) busybox | awk '{print $2; exit}' ;;
	ssh) ssh -V 2>&1 | sed 's/[, ].*//' ;;
	dpkg-deb) dpkg-deb --version | awk '{print $7; exit}' ;;
	esac 2>/dev/null || echo "of unknown version"
}

missing_programs() {
	local program package why
	while read -r program package why; do
		[ -z "$program" ] || command -v "$program" >/dev/null || echo "$package"
	done <<<"$programs"
	# The race detector also needs the C library's headers.
	[ "$programs" != "$programs_host" ] || ! command -v gcc >/dev/null || [ -e /usr/include/stdlib.h ] || echo libc6-dev
}

install_programs() {
	local program package why
	while read -r program package why; do
		[ -n "$program" ] || continue
		if command -v "$program" >/dev/null; then
			say "$program" "have $(version_of "$program")"
		else
			say "$program" "installing, $why"
		fi
	done <<<"$programs"
	local missing
	missing=$(missing_programs)
	[ -n "$missing" ] || return 0
	need_root "$(echo $missing)"
	case " $(echo $missing) " in *" gcc "*) missing+=" libc6-dev" ;; esac
	apt_install ca-certificates $missing
}

# ---- CRIU -----------------------------------------------------------------------------------------------

# criu_version and go_version print nothing if the program is missing.
criu_version() { { criu --version 2>/dev/null || true; } | sed -n 's/^Version: \([0-9.]*\).*/\1/p'; }

# With criu_patched set, CRIU must have exactly the patches in this tree. Otherwise any CRIU that works is kept.
criu_patched=
# The checksums of the patches in the installed CRIU.
criu_stamp=/usr/local/share/drover/criu-patches
[ ! -x $criu_package_dir/criu ] || criu_stamp=/usr/share/drover-criu/criu-patches

install_criu() {
	hash -r
	local have
	have=$(criu_version)
	if at_least "$have" $criu_need && criu_reads_limits && criu_is_wanted; then
		if [ "$(id -u)" != 0 ]; then
			say criu "have $have (skipping criu check, which needs root)"
			return
		fi
		local complaint
		if complaint=$(criu check 2>&1); then
			say criu "have $have, criu check passes"
			return
		fi
		echo "$complaint" >&2
		die criu "criu check fails on kernel $(uname -r) (see above), and another CRIU would not help; is this a container?"
	fi
	[ ! -x $criu_package_dir/criu ] ||
		die criu "the installed drover-criu package does not match this version of drover; install the matching one, or run: apt remove drover-criu"
	say criu "installing, it checkpoints and restores pods (${have:+have $have, }need $criu_need${criu_patched:+ with the patches in $here/criu})"
	need_root criu
	{ [ -z "$criu_patched" ] && has_sys_resource && criu_from_packages; } || criu_from_source
	hash -r
	at_least "$(criu_version)" $criu_need || die criu "installed, but '$(command -v criu)' is $(criu_version); is another one first in PATH?"
	install_criu
}

# Without CAP_SYS_RESOURCE (capability bit 24), CRIU needs rlimits.patch to dump non-root processes.
has_sys_resource() { [ $((0x$(awk '/^CapEff/ {print $2}' /proc/self/status) >> 24 & 1)) = 1 ]; }

criu_reads_limits() {
	local hash _
	read -r hash _ < <(sha256sum "$here/criu/rlimits.patch")
	[ "$(id -u)" != 0 ] || has_sys_resource || grep -qs "^$hash " $criu_stamp
}

criu_is_wanted() { [ -z "$criu_patched" ] || [ "$(id -u)" != 0 ] || cmp -s $criu_stamp <(criu_patches); }

criu_patches() { (cd "$here/criu" && sha256sum -- *.patch); }

criu_from_packages() {
	local candidate
	candidate=$(apt-cache policy criu 2>/dev/null | awk '/Candidate:/ {print $2}')
	[ -n "$candidate" ] && [ "$candidate" != "(none)" ] && at_least "${candidate%%-*}" $criu_need || return 1
	say criu "this host's apt has $candidate"
	apt_install criu
}

criu_from_source() {
	build_criu "$here"/criu/*.patch
	install -D -m 755 "$criu_built/criu" /usr/local/sbin/.criu.new
	mv /usr/local/sbin/.criu.new /usr/local/sbin/criu
	install -d "$(dirname $criu_stamp)"
	criu_patches >$criu_stamp
	say criu "installed as /usr/local/sbin/criu"
}

# dpkg-dev works out the dependencies of the drover-criu package.
criu_build_tools='gcc make patch xz-utils dpkg-dev libc6-dev libprotobuf-dev protobuf-c-compiler protobuf-compiler'
criu_libraries='pkg-config libprotobuf-c-dev libnl-3-dev libcap-dev libnet1-dev libgnutls28-dev libbsd-dev libnftables-dev uuid-dev'
criu_build_packages="$criu_build_tools $criu_libraries"

# build_criu [PATCH...] sets criu_built to a directory with the binary (criu) and its unpatched source (criu.orig.tar.xz).
# The result is cached for each set of patches, distribution release and architecture. In a builder, CRIU_CROSS names the
# target, such as aarch64-linux-gnu.
build_criu() {
	local machine=${CRIU_CROSS:-$(uname -m)} cross=()
	machine=${machine%%-*}
	criu_built=$cache/criu/$criu_pin-$machine-$(cat /etc/os-release "$@" | sha256sum | cut -c 1-16)
	[ ! -d "$criu_built" ] || return 0
	if [ -n "${CRIU_CROSS:-}" ]; then
		cross=(ARCH="${machine%_64}" SUBARCH="$machine" CROSS_COMPILE="$CRIU_CROSS-" PKG_CONFIG="$CRIU_CROSS-pkg-config")
	elif [ "$(dpkg-query -W -f '${db:Status-Status}\n' $criu_build_packages 2>&1 | sort -u)" != installed ]; then
		say criu "installing the compiler and the libraries that it needs"
		need_root "CRIU's build dependencies"
		apt_install $criu_build_packages
	fi
	scratch
	mkdir -p "$tmp/criu"
	criu_fetch
	tar -xJf "$tmp/criu.orig.tar.xz" -C "$tmp/criu" --strip-components=1
	# `criu --version` prints this as its Git ID, which tells the agent what the patches are.
	local change id=
	for change; do
		id=${id:-drover}+$(basename "$change" .patch)
		patch --quiet --batch -d "$tmp/criu" -p1 <"$change" || die criu "$change does not apply"
	done
	say criu "compiling with $# patches (about a minute)"
	# CRIU's makefiles would pick up variables of drover's make, such as ARCH.
	env -i PATH="$PATH" TMPDIR="$tmp" make -C "$tmp/criu" -j"$(nproc)" criu GITID="${id:-0}" "${cross[@]}" >"$tmp/make.log" 2>&1 9>&- || {
		tail -n 30 "$tmp/make.log" >&2
		die criu "the build failed (see above)"
	}
	local new=$criu_built.$$
	install -D -t "$new" "$tmp/criu/criu/criu"
	cp "$tmp/criu.orig.tar.xz" "$new"
	mv -T "$new" "$criu_built" 2>/dev/null || rm -r "$new" # a concurrent run finished first
}

# A package that is built on the oldest supported release installs on all of them.
builder_suite=bookworm

# make_criu_builder ARCH sets builder to a Debian system with a cross compiler, CRIU's source, and its libraries for ARCH. Those
# would otherwise need a second architecture in this host's dpkg.
make_criu_builder() {
	local compiler libraries
	case $1 in
	arm64) compiler=gcc-aarch64-linux-gnu ;;
	amd64) compiler=gcc-x86-64-linux-gnu ;;
	*) die criu "there is no builder for '$1'; use arm64 or amd64" ;;
	esac
	libraries=$(printf "%s:$1 " libc6-dev $criu_libraries)
	builder=$cache/criu/builder-$1-$(sha256sum <<<"$builder_suite $criu_pin $criu_build_packages" | cut -c 1-16)
	[ ! -d "$builder" ] || return 0
	say criu "making a Debian system that compiles it for $1 (a few minutes, once)"
	need_root "a cross compiler for CRIU"
	scratch
	criu_fetch
	debian_system criu "$builder" $builder_suite --variant=apt --architectures="$(dpkg --print-architecture),$1" \
		--include="$criu_build_tools $compiler $libraries" --customize-hook="copy-in $tmp/criu.orig.tar.xz /"
}

# debian_system NAME DIR SUITE OPTION...: runs mmdebstrap, unless DIR exists.
debian_system() {
	local name=$1 dir=$2 suite=$3
	shift 3
	alone "${dir%/*}/.lock"
	[ ! -d "$dir" ] || return 0
	[ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || apt_install debian-archive-keyring
	command -v mmdebstrap >/dev/null || apt_install mmdebstrap
	scratch
	rm -rf --one-file-system "$dir.new"
	mmdebstrap --quiet --mode=root --format=directory --aptopt='APT::Install-Recommends "false"' "$@" \
		"$suite" "$dir.new" "$(debian_mirror)" >"$tmp/mmdebstrap.log" 2>&1 9>&- || {
		tail -n 20 "$tmp/mmdebstrap.log" >&2
		die "$name" "could not be unpacked; is the network up?"
	}
	mv "$dir.new" "$dir"
}

# debian_mirror prints DEBIAN_MIRROR if it is set, or else apt's Debian mirror, or else (on Ubuntu) mmdebstrap's default.
debian_mirror() {
	local uri=${DEBIAN_MIRROR:-}
	[ -n "$uri" ] || uri=$(apt-get indextargets --format '$(LABEL) $(REPO_URI)' 2>/dev/null | awk '$1 == "Debian" {print $2; exit}')
	[ -n "$uri" ] || uri=$(sed -n "s/^ *my \$mirror *= '\(.*\)';.*/\1/p" "$(command -v mmdebstrap || echo /dev/null)" | head -n 1)
	[ -n "$uri" ] || die criu "no Debian mirror found: run again with DEBIAN_MIRROR=URL, or install mmdebstrap"
	echo "${uri%/}/"
}

# criu_fetch puts the pinned source into $tmp/criu.orig.tar.xz. It takes no other version: a patch may apply to that, and be wrong.
# apt verifies the checksum, and its proxies apply.
criu_fetch() {
	local uri file=criu_$criu_pin.orig.tar.xz
	if [ -n "${CRIU_SOURCE:-}" ]; then uri=copy:$(realpath -m "$CRIU_SOURCE"); else uri=$(debian_mirror)pool/main/c/criu/$file; fi
	say criu "fetching Debian's source of $criu_pin, checksum pinned"
	/usr/lib/apt/apt-helper "${apt_options[@]}" download-file "$uri" "$tmp/criu.orig.tar.xz" "SHA256:$criu_pin_sha256" >"$tmp/fetch.log" 2>&1 || {
		tail -n 3 "$tmp/fetch.log" >&2
		die criu "could not get $file (see above), and the patches fit no other version; get it from Debian's snapshot archive, and run again with CRIU_SOURCE=FILE"
	}
}

# ---- Go and its tools -----------------------------------------------------------------------------------

go_version() { { (cd / && go env GOVERSION) 2>/dev/null || true; } | sed -n 's/^go\([0-9.]*\).*/\1/p'; }

install_go() {
	local have
	have=$(go_version)
	if at_least "$have" $go_need; then
		say go "have $have"
	elif at_least "$have" 1.21; then
		[ "${GOTOOLCHAIN:-auto}" != local ] || die go "have $have, need $go_need, and GOTOOLCHAIN=local stops go from downloading it; run: GOTOOLCHAIN=auto make"
		say go "have $have; it fetches the $go_need that go.mod names through the module proxy"
	else
		say go "installing, drover is written in it (${have:+have $have, }need 1.21, which fetches $go_need itself)"
		need_root go
		go_from_packages
	fi
}

# go_from_packages installs the newest golang-1.N-go that apt has. If Debian's own is too old, it uses
# backports without changing the host's apt sources.
go_from_packages() {
	local package options=() bin
	[ -n "$apt_updated" ] || { apt-get "${apt_options[@]}" update >/dev/null || true; apt_updated=yes; }
	package=$(newest_go)
	if [ -z "$package" ] && [ "$(. /etc/os-release; echo "$ID")" = debian ]; then
		local suite
		suite=$(. /etc/os-release; echo "$VERSION_CODENAME")
		scratch
		mkdir -p "$tmp/backports/lists/partial"
		printf 'deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] %s %s main\n' "$(debian_mirror)" "$suite" "$(debian_mirror)" "$suite-backports" >"$tmp/backports/sources.list"
		options=(-o "Dir::Etc::SourceList=$tmp/backports/sources.list" -o Dir::Etc::SourceParts=/dev/null -o "Dir::State::Lists=$tmp/backports/lists")
		say go "reading the package lists of $suite-backports"
		apt-get "${apt_options[@]}" "${options[@]}" update >/dev/null || true
		package=$(newest_go "${options[@]}")
	fi
	[ -n "$package" ] || die go "this host's apt has no Go of 1.21 or newer; install Go $go_need or newer from https://go.dev/dl/ and run again"
	say go "from apt: $package"
	apt_install "${options[@]}" ca-certificates "$package"
	bin=/usr/lib/go-${package//[!0-9.]/}/bin/go
	[ -x "$bin" ] || die go "$package has no $bin"
	ln -sfn "$bin" /usr/local/bin/go
	say go "linked as /usr/local/bin/go"
}

newest_go() {
	local package
	package=$(apt-cache "$@" search --names-only '^golang-1\.[0-9]+-go$' | awk '{print $1}' | sort -V | tail -n 1)
	at_least "${package//[!0-9.]/}" 1.21 && echo "$package" || true
}

# go_tool NAME VERSION PACKAGE WHY: installs a pinned Go program in $tools, copying it from PATH if the version matches.
go_tool() {
	[ ! -x "$tools/$1-$2" ] || { ln -sfn "$1-$2" "$tools/$1"; return 0; }
	alone "$tools/.lock"
	[ ! -x "$tools/$1-$2" ] || return 0
	local there
	if there=$(command -v "$1") && go version -m "$there" 2>/dev/null | grep -qE "^\s+mod\s+\S+\s+v$2\s"; then
		say "$1" "have $2"
		cp "$there" "$tools/.$1.new" && mv "$tools/.$1.new" "$tools/$1-$2"
	elif [ "$1" = golangci-lint ] && from_conda "$1" "$2"; then
		say "$1" "installed $2 from conda-forge, $4"
	else
		say "$1" "installing $2, $4 (a few minutes, once)"
		scratch
		(cd "$tmp" && unset CGO_ENABLED && GOFLAGS="-mod=mod -trimpath -gcflags=all=-dwarf=false" GOBIN=$tmp go install "$3@v$2" 9>&-) || die "$1" "go install failed; is the module proxy ($(go env GOPROXY)) reachable?"
		mv "$tmp/$1" "$tools/$1-$2"
	fi
	ln -sfn "$1-$2" "$tools/$1"
}

# from_conda NAME VERSION: takes conda-forge's build of a Go program, which saves minutes of compiling. It fails without micromamba.
from_conda() {
	scratch
	micromamba create --yes --quiet --root-prefix "$tmp/mamba" --prefix "$tmp/conda" --override-channels --channel conda-forge --no-deps \
		"$1=$2" >/dev/null 2>&1 9>&- && cp "$tmp/conda/bin/$1" "$tools/.$1.new" && mv "$tools/.$1.new" "$tools/$1-$2"
}

install_protoc() {
	if ! command -v protoc >/dev/null; then
		say protoc "installing, it generates the control API"
		need_root protoc
		apt_install protobuf-compiler
	fi
	# The plugins are built at the versions of go.mod, so that generated code matches the libraries.
	mkdir -p "$tools"
	go build -o "$tools/" google.golang.org/protobuf/cmd/protoc-gen-go connectrpc.com/connect/cmd/protoc-gen-connect-go
}

# ---- Prometheus ---------------------------------------------------------------------------------------------

# Installing the package would start a Prometheus on this host, so it is only unpacked.
install_prometheus() {
	local dir=$tools/prometheus
	[ ! -d "$dir" ] || return 0
	alone "$tools/.lock"
	[ ! -d "$dir" ] || return 0
	command -v apt-get >/dev/null || die prometheus "missing, and this host has no apt; put prometheus and promtool in $dir/usr/bin"
	say prometheus "unpacking it, the tests scrape the lab and check the alert rules with it"
	scratch
	unpack_from_apt prometheus "$tmp/prometheus"
	[ -x "$tmp/prometheus/usr/bin/promtool" ] || unpack_from_apt promtool "$tmp/prometheus" # its own package since Debian 13
	rm -rf "$dir.new"
	mv "$tmp/prometheus" "$dir.new"
	mv "$dir.new" "$dir"
}

# unpack_from_apt PACKAGE DIR: unpacks a package of this host's apt sources. It updates the package lists only if it has to.
unpack_from_apt() {
	local apt=(apt-get "${apt_options[@]}")
	(cd "$tmp" && { "${apt[@]}" download "$1" || { "${apt[@]}" update; "${apt[@]}" download "$1"; }; }) >"$tmp/apt.log" 2>&1 9>&- || {
		tail -n 20 "$tmp/apt.log" >&2
		die "$1" "could not be downloaded (see above); is the network up?"
	}
	dpkg-deb -x "$tmp/$1"_*.deb "$2"
}

# ---- Emulated hosts ---------------------------------------------------------------------------------------

# Use Debian 13's QEMU, because Debian 12's (7.2) corrupts guests whose CPU has AVX2. It is unpacked with its libraries
# instead of installed, and runs with its own dynamic loader.
qemu_suite=trixie

# install_qemu NAME PACKAGES
install_qemu() {
	local dir=$cache/hosts/$1
	if [ -d "$dir" ]; then
		say "$1" "have the one from $qemu_suite"
		return
	fi
	say "$1" "unpacking the one from $qemu_suite, it emulates the hosts"
	need_root "$1"
	debian_system "$1" "$dir" $qemu_suite --variant=extract --include="$2"
}

# ---- Chromium ---------------------------------------------------------------------------------------------

# test/browser looks for chromium in the tools directory, and then in PATH.
install_chromium() {
	if [ "$(. /etc/os-release; echo "$ID")" != debian ]; then
		unpack_chromium
	elif command -v chromium >/dev/null; then
		say chromium "have $(chromium --version 2>/dev/null | awk '{print $2}')"
	else
		say chromium "installing, the tests of the web view run in it"
		need_root chromium
		apt_install chromium fonts-inter fonts-dejavu-core
	fi
}

# Ubuntu's package only installs a snap. Debian's is unpacked with its libraries instead, and patched to use them.
unpack_chromium() {
	local dir=$tools/chromium-root
	alone "$tools/.chromium.lock"
	if [ -x "$tools/chromium" ]; then
		say chromium "have the one from Debian"
		return
	fi
	say chromium "unpacking the one from Debian, the tests of the web view run in it"
	need_root chromium
	[ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || apt_install debian-archive-keyring
	command -v mmdebstrap >/dev/null && command -v patchelf >/dev/null || apt_install mmdebstrap patchelf
	scratch
	rm -rf "$dir"
	mmdebstrap --quiet --mode=root --variant=extract --format=directory --aptopt='APT::Install-Recommends "false"' \
		--include=chromium,fonts-inter,fonts-dejavu-core trixie "$dir" "$(debian_mirror)" >"$tmp/chromium.log" 2>&1 9>&- || {
		tail -n 20 "$tmp/chromium.log" >&2
		die chromium "could not be unpacked; is the network up?"
	}
	# Chromium starts its own binary again for each process, so the binary itself must name the loader.
	local libs=$dir/usr/lib/$(uname -m)-linux-gnu program
	for program in "$dir"/usr/lib/chromium/{chromium,chrome_crashpad_handler}; do
		patchelf --set-interpreter "$libs"/ld-linux-*.so.? "$program"
	done
	echo "<fontconfig><dir>$dir/usr/share/fonts</dir><cachedir>$dir/var/cache/fontconfig</cachedir></fontconfig>" >"$dir/fonts.conf"
	printf '#!/bin/bash\nLD_LIBRARY_PATH=%q FONTCONFIG_FILE=%q exec %q "$@"\n' \
		"$libs:$libs/pulseaudio:$libs/nss:$dir/usr/lib/chromium" "$dir/fonts.conf" "$dir/usr/lib/chromium/chromium" >"$tmp/chromium"
	install -m 755 "$tmp/chromium" "$tools/chromium"
}

# ---- Kubernetes for the lab -------------------------------------------------------------------------------

kubernetes_pin=1.34.3
# test/kubelab looks for the programs here. Nothing is installed on the host.
kubernetes_dir=$tools/kubernetes

# install_kubernetes [CONTAINERD]
install_kubernetes() {
	case ${1:-2} in 2 | 1.7) ;; *) die kubernetes "containerd $1 is not supported; use 2 or 1.7" ;; esac
	alone "$kubernetes_dir/.lock"
	scratch
	local conda=
	if [ -e "$kubernetes_dir/conda/.have-$kubernetes_pin" ]; then
		say kubernetes "have $kubernetes_pin"
	else
		command -v micromamba >/dev/null ||
			die kubernetes "it comes from conda-forge, and micromamba is missing; put that one static program in PATH (see \"Micromamba Installation\" in Mamba's manual) and run again"
		say kubernetes "fetching $kubernetes_pin, Helm, CoreDNS and the CNI plugins from conda-forge (1 GB, once)"
		kubernetes_from_conda >"$tmp/conda.log" 2>&1 9>&- &
		conda=$!
	fi
	# conda-forge's etcd is too old for this API server.
	unpack_debian forky containerd:containerd-2 etcd-server:etcd busybox-static:busybox
	[ "${1:-2}" = 2 ] || unpack_debian trixie containerd:containerd-1.7
	[ -z "$conda" ] || wait "$conda" || {
		tail -n 20 "$tmp/conda.log" >&2
		die kubernetes "micromamba failed (see above); is the network up?"
	}
}

kubernetes_from_conda() {
	rm -rf "$kubernetes_dir/conda"
	micromamba create --yes --quiet --root-prefix "$kubernetes_dir/.mamba" --prefix "$kubernetes_dir/conda" --override-channels --channel conda-forge \
		kubernetes-{server,node,client}=$kubernetes_pin kubernetes-helm=4 cni-plugins=1.3 coredns
	rm -rf "$kubernetes_dir/.mamba"
	touch "$kubernetes_dir/conda/.have-$kubernetes_pin"
}

flannel_pin=0.28.4
network_policies_pin=0.8.0
# Not every module proxy serves the version that Flannel names. Only its backend for Tencent's cloud uses it.
tencent_sdk=github.com/tencentcloud/tencentcloud-sdk-go/tencentcloud/common tencent_sdk_pin=1.3.218

# Both programs are built in one module, so that the Kubernetes client is compiled once. Flannel's UDP backend needs cgo.
install_pod_network() {
	local dir=$kubernetes_dir/pod-network have=.have-$flannel_pin-$network_policies_pin
	alone "$dir/.lock"
	if [ -e "$dir/$have" ]; then
		say pod-network "have flanneld $flannel_pin and kube-network-policies $network_policies_pin"
		return
	fi
	say pod-network "compiling flanneld $flannel_pin and kube-network-policies $network_policies_pin (a few minutes, once)"
	scratch
	mkdir "$tmp/pod-network"
	cat >"$tmp/pod-network/go.mod" <<-MODULE
		module pod-network
		go $go_need.0
		require github.com/flannel-io/flannel v$flannel_pin
		require sigs.k8s.io/kube-network-policies v$network_policies_pin
		replace $tencent_sdk => $tencent_sdk v$tencent_sdk_pin
	MODULE
	CGO_ENABLED=1 GOFLAGS="-mod=mod -trimpath -gcflags=all=-dwarf=false" go -C "$tmp/pod-network" build -ldflags '-s -w' -o . \
		github.com/flannel-io/flannel sigs.k8s.io/kube-network-policies/cmd >"$tmp/go.log" 2>&1 9>&- || {
		tail -n 20 "$tmp/go.log" >&2
		die pod-network "go build failed (see above); is the module proxy reachable, and gcc installed?"
	}
	rm -f "$dir"/.have-*
	mv "$tmp/pod-network/flannel" "$dir/flanneld"
	mv "$tmp/pod-network/cmd" "$dir/kube-network-policies"
	touch "$dir/$have"
}

# Debian's runc 1.1 copies itself for each container, and an emulator must translate each copy again.
install_guest_runc() {
	alone "$tools/.lock"
	[ ! -x "$tools/runc-1.4" ] || return 0
	say runc "fetching 1.4 from conda-forge, for the emulated nodes"
	from_conda runc 1.4 || die runc "micromamba failed; is the network up?"
}

# unpack_debian SUITE PACKAGE:DIRECTORY...: unpacks the missing packages of a Debian suite below $kubernetes_dir.
# apt works with lists of its own, and verifies their signature.
unpack_debian() {
	local suite=$1 apt=$tmp/apt-$1 keyring=/usr/share/keyrings/debian-archive-keyring.gpg item missing=()
	shift
	for item; do [ -d "$kubernetes_dir/${item#*:}" ] || missing+=("$item"); done
	[ ${#missing[@]} != 0 ] || return 0
	say kubernetes "unpacking ${missing[*]%:*} from Debian $suite"
	mkdir -p "$apt/lists/partial"
	if [ ! -e $keyring ]; then
		(cd "$apt" && apt-get "${apt_options[@]}" download debian-archive-keyring && dpkg-deb -x debian-archive-keyring_*.deb .) ||
			die kubernetes "Debian's keys could not be downloaded; run apt-get update and try again"
		keyring=$apt$keyring
	fi
	echo "deb [signed-by=$keyring] $(debian_mirror) $suite main" >"$apt/sources.list"
	local own=("${apt_options[@]}" -o "Dir::Etc::SourceList=$apt/sources.list" -o Dir::Etc::SourceParts=/dev/null -o "Dir::State::Lists=$apt/lists"
		-o "Dir::Cache=$apt" -o Dir::State::status=/dev/null -o Acquire::Languages=none -o Acquire::Check-Valid-Until=false)
	(cd "$apt" && apt-get "${own[@]}" update && apt-get "${own[@]}" download "${missing[@]%:*}") >"$tmp/apt.log" 2>&1 9>&- || {
		tail -n 20 "$tmp/apt.log" >&2
		die kubernetes "could not download ${missing[*]%:*} (see above); is the network up?"
	}
	for item in "${missing[@]}"; do
		rm -rf "$kubernetes_dir/.new"
		dpkg-deb -x "$apt/${item%:*}"_*.deb "$kubernetes_dir/.new"
		mv "$kubernetes_dir/.new" "$kubernetes_dir/${item#*:}"
	done
}

# ---- Commands ---------------------------------------------------------------------------------------------

install_test_hosts() {
	programs=$programs_hosts
	install_programs
	install_qemu qemu qemu-system-x86
	install_go
}

install_test_arm64() {
	install_test_hosts
	programs='
depmod kmod                 it indexes the modules of the arm64 kernels
fdtput device-tree-compiler it slows the clocks of the arm64 guests'
	install_programs
	install_qemu qemu-arm64 qemu-system-arm,qemu-user
}

# The systemd package does not replace the host's init; systemd-sysv would.
install_journald() {
	[ ! -x /lib/systemd/systemd-journald ] || return 0
	say journald "installing systemd's programs, a test writes the logs to a journal of its own"
	need_root journald
	apt_install systemd
}

install_pods() {
	programs=$programs_pods
	install_programs
	install_criu
}

install_patched_criu() {
	criu_patched=yes
	[ "$(id -u)" != 0 ] || alone /run/lock/drover-deps.lock
	install_criu
}

install_host() {
	programs=$programs_host criu_patched=yes
	local have
	have=$(criu_version)
	if [ -n "$(missing_programs)" ] || ! at_least "$have" $criu_need || ! criu_is_wanted || ! at_least "$(go_version)" 1.21; then
		[ "$(id -u)" != 0 ] || alone /run/lock/drover-deps.lock
	fi
	install_programs
	install_criu
	install_go
}

case ${1-} in
pods) install_pods ;;
criu) install_patched_criu ;;
criu-build) build_criu "$here"/criu/*.patch >&2; echo "$criu_built" ;;
criu-unpatched) build_criu >&2; echo "$criu_built" ;;
criu-builder) make_criu_builder "${2-}" >&2; echo "$builder" ;;
host) install_host ;;
test-hosts) install_test_hosts ;;
test-arm64) install_test_arm64 ;;
kubernetes) install_kubernetes "${2-}" ;;
pod-network) install_pod_network ;;
kubernetes-hosts) install_test_hosts; install_kubernetes; install_pod_network; install_guest_runc ;;
prometheus) install_prometheus ;;
chromium) install_chromium ;;
journald) install_journald ;;
mirror) debian_mirror ;;
go) install_go ;;
golangci-lint) go_tool golangci-lint $golangci_pin github.com/golangci/golangci-lint/v2/cmd/golangci-lint "it finds mistakes in the code" ;;
govulncheck) go_tool govulncheck $govulncheck_pin golang.org/x/vuln/cmd/govulncheck "it checks for known vulnerabilities" ;;
checkpointctl) go_tool checkpointctl $checkpointctl_pin github.com/checkpoint-restore/checkpointctl "the tests read exported checkpoints with it" ;;
protoc) install_protoc ;;
*) echo "usage: $0 pods|criu|criu-build|criu-unpatched|criu-builder|host|test-hosts|test-arm64|kubernetes|pod-network|kubernetes-hosts|chromium|journald|prometheus|mirror|go|golangci-lint|govulncheck|checkpointctl|protoc" >&2; exit 2 ;;
esac
