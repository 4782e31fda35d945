# Shared by the scripts that write fixtures. They set commit first.
here=$(cd "$(dirname "$0")" && pwd)
out=${OUT:-$(dirname "$here")/$commit}
release=$("$here/../../release.sh" "$commit")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
export CGO_ENABLED=0
mkdir -p "$out"

# pack NAME DIR keeps owners, modes, times and extended attributes, which Git would lose.
pack() { tar --create --sparse --format=posix --xattrs --xattrs-include='*' --numeric-owner --sort=name -C "$2" . | gzip -9n >"$out/$1.tar.gz"; }

# sleeper_image prints the image of sleeper.c.
sleeper_image() {
	mkdir "$scratch/rootfs"
	gcc -static -Os -s -o "$scratch/rootfs/sleeper" "$here/sleeper.c"
	tar -c -C "$scratch/rootfs" .
}
