#!/bin/bash
# Unpacks a commit of this repository into the cache, unless it is there, and prints that directory.
# With "binary", it also builds the commit's drover once, and prints the path of that instead.
# With "kubernetes", it builds the commit's image, chart and kubectl plugin once, and prints their directory.
set -euo pipefail
commit=${1:?usage: release.sh COMMIT [binary|kubernetes]}
cd "$(dirname "$0")/../.."
dir=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/drover/releases/$commit

# Test runs on one machine share the cache.
mkdir -p "$(dirname "$dir")"
exec 9>"$dir.lock"
flock 9

if [ ! -d "$dir" ]; then
	if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
		echo "release: this checkout lacks commit $commit, whose source is needed to build the old version." >&2
		echo "release: in a shallow clone, run: git fetch --unshallow" >&2
		echo "release: without Git, unpack the source of that release into $dir" >&2
		exit 1
	fi
	rm -rf "$dir.new"
	mkdir -p "$dir.new"
	git archive "$commit" | tar -x -C "$dir.new"
	mv "$dir.new" "$dir"
fi
if [ "${2-}" = kubernetes ]; then
	if [ ! -d "$dir.kubernetes" ]; then
		SOURCE_DATE_EPOCH=$(date +%s) make -C "$dir" kubernetes VERSION="$commit" >&2
		mv -T "$dir/bin" "$dir.kubernetes"
	fi
	echo "$dir.kubernetes"
	exit 0
fi
if [ "${2-}" != binary ]; then
	echo "$dir"
	exit 0
fi
if [ ! -x "$dir.bin/drover" ]; then
	make -C "$dir" build VERSION="$commit" >&2
	mv -T "$dir/bin" "$dir.bin" # only now, so that an interrupted build is repeated
fi
echo "$dir.bin/drover"
