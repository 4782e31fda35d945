# Shared by deb.sh and criu-deb.sh. A package is assembled in the directory $root.

export LC_ALL=C TZ=UTC
umask 022

tree=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
package=$tree/configs/package
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$tree" log -1 --format=%ct)}

die() { echo "deb: $1" >&2; exit 1; }

# debian_version VERSION converts the output of git describe, so that later builds sort later: a tag is 1.2.3, a release
# candidate 1.2.3~rc1, and a commit after a tag 1.2.3+4.abc. Without any tag, the commit time decides.
debian_version() {
	local number=${1#v}
	case $number in
	[0-9]*.*) number=$(sed -E 's/-(alpha|beta|rc)/~\1/; s/-([0-9]+)-g/+\1./; s/-dirty$/+dirty/' <<<"$number") ;;
	*) number=0~$(date -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S).${number/-dirty/+dirty} ;;
	esac
	echo "${number//[^A-Za-z0-9.+~]/.}-1"
}

# begin creates $root, inside the temporary directory $work.
begin() {
	command -v dpkg-deb >/dev/null || die "dpkg-deb is missing; build the package on Debian or Ubuntu"
	work=$(mktemp -d "${TMPDIR:-/tmp}/drover-deb.XXXXXX")
	trap 'rm -rf "$work"' EXIT
	root=$work/root
	mkdir -p "$root/DEBIAN"
}

# place FILE PATH [MODE] copies a file into the package.
place() { install -D -m "${3:-644}" "$1" "$root/$2"; }

# compress PATH writes standard input to a gzip file in the package.
compress() { mkdir -p "$(dirname "$root/$1")"; gzip -9n >"$root/$1"; }

# finish CONTROL VERSION ARCH DIR fills in the control file and writes DIR/NAME_VERSION_ARCH.deb. In a chroot, SHOWN_DIR is
# what the user calls DIR.
finish() {
	local name size deb
	name=$(sed -n 's/^Package: //p' "$1")
	compress "usr/share/doc/$name/changelog.Debian.gz" <<CHANGELOG
$name ($2) unstable; urgency=medium

  * See /usr/share/doc/drover/changelog.gz for what changed.

 -- The drover authors <drover@drover-mesh.example>  $(date -R -d "@$SOURCE_DATE_EPOCH")
CHANGELOG
	size=$(du -k -s --apparent-size "$root" | cut -f 1)
	sed "s/@VERSION@/$2/; s/@ARCH@/$3/; s/@SIZE@/$size/" "$1" >"$root/DEBIAN/control"
	(cd "$root" && find [a-z]* -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
	mkdir -p "$4"
	deb=$(realpath "$4")/${name}_$2_$3.deb
	dpkg-deb --root-owner-group "-Z${DEB_COMPRESSION:-xz}" --build "$root" "$deb.new" >/dev/null
	mv "$deb.new" "$deb"
	echo "deb: ${SHOWN_DIR:-${deb%/*}}/${deb##*/}"
}
