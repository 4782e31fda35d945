#!/bin/bash
# Unpacks a commit of this repository into the cache, unless it is there, and prints that directory.
set -euo pipefail
commit=${1:?usage: release.sh COMMIT}
cd "$(dirname "$0")/../.."
dir=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/drover/releases/$commit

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
echo "$dir"
