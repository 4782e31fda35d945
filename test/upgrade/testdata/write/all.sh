#!/bin/bash
# Writes every fixture of a release into test/upgrade/testdata/COMMIT, with the code of that commit. Needs root and `make deps`.
#
# usage: all.sh COMMIT [stores|levels|mesh|formats]...
# With PACKAGES=./DIR, formats writes only the fixtures of those packages, and keeps the commit's others.
set -euo pipefail
commit=${1:?usage: all.sh COMMIT [stores|levels|mesh|formats]...}
. "$(dirname "$0")/common.sh"

stores() {
	for part in "" image kubernetes; do "$here/write.sh" "$commit" $part; done
}

levels() {
	for part in levels objects network trust placement $([ ! -e "$release/state/copy.go" ] || echo copies) $([ ! -e "$release/state/namespace.go" ] || echo workloads) \
		$([ ! -e "$release/state/kubernetes_shared.go" ] || echo sharing) $([ ! -e "$release/state/nat.go" ] || echo nat) \
		$([ ! -e "$release/state/arm.go" ] || echo handover) $([ ! -e "$release/state/revision.go" ] || echo operations) \
		$([ ! -e "$release/state/sleep.go" ] || echo sleep); do
		OUT=$scratch/levels/$part "$here/write.sh" "$commit" $part
		(cd "$scratch/levels/$part" && tar -xf raft.tar.gz --one-top-level && rm raft.tar.gz)
	done
	pack levels "$scratch/levels"
}

mesh() { "$here/mesh.sh" "$commit"; }

# These writers are tests, because they call unexported code. Only they and their helper are added to the release's tree.
formats() (
	cd "$here/../../../.."
	tests=$(grep -rl --include='*_test.go' '^func TestFormatOf' ${PACKAGES:-.})
	cp -a "$release" "$scratch/tree"
	cp --parents $tests test/fixture/*.go "$scratch/tree"
	mkdir "$scratch/formats"
	DROVER_WRITE_FIXTURES=$scratch/formats go -C "$scratch/tree" test -tags root -trimpath -vet=off -count 1 -run '^TestFormatOf' $(dirname $tests)
	[ ! -e "$out/formats.tar.gz" ] || tar -xf "$out/formats.tar.gz" --skip-old-files -C "$scratch/formats"
	pack formats "$scratch/formats"
)

shift
[ $# -gt 0 ] || set -- stores levels mesh formats
for group; do "$group"; done
