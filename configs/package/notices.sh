#!/bin/bash
# Prints the licences and notices of Go and of every module that is linked into a binary. Run it in drover's source tree.
#
# usage: notices.sh BINARY
set -euo pipefail
export LC_ALL=C
go=${GO:-go}

die() { echo "notices: $1" >&2; exit 1; }

cat <<'TEXT'
drover contains the following software, unmodified, each under its own licence.
To get the source of a module, run: go mod download -json MODULE@VERSION
TEXT

modules=$($go version -m "$1" | awk '$1 == "dep" {print $2}')
[ -n "$modules" ] || die "$1 lists no Go modules"

# Debian's Go has no LICENSE in GOROOT. golang.org/x/sys carries the same text.
licence=$($go env GOROOT)/LICENSE
[ -e "$licence" ] || licence=$($go list -m -f '{{.Dir}}' golang.org/x/sys)/LICENSE
printf '\n======== Go standard library %s\n\n' "$($go version "$1" | awk '{print $NF}')"
cat "$licence"

$go list -m -f '{{.Path}}@{{.Version}} {{.Dir}}' $modules | while read -r module dir; do
	# Subdirectories count too: some hold code of other authors, under other licences.
	files=$(cd "$dir" && find . -name testdata -prune -o -type f ! -name '*.go' -regextype posix-extended \
		-iregex '.*/(licen[sc]e|copying|copyright|notice|patents)[^/]*' -printf '%P\n' | sort)
	grep -qiE '^(licen[sc]e|copying)' <<<"$files" || die "$module has no licence file in $dir; it cannot be distributed"
	printf '\n======== %s\n' "$module"
	while read -r file; do
		printf '\n---- %s\n\n' "$file"
		cat "$dir/$file"
	done <<<"$files"
done
