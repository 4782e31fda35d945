#!/bin/bash
# Usage: fuzz.sh SECONDS [PATTERN]
# Fuzzes every target whose "directory/FuzzName" matches PATTERN, for an equal share of SECONDS. Building is not counted.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go} seconds=${1:-} pattern=${2:-}

die() { echo "fuzz: $*" >&2; exit 1; }

# Go's fuzzer sometimes reports the end of its own time as a failure, without any failing input.
ran_out() { grep -qx ' *context deadline exceeded' "$1" && ! grep -qE 'Failing input|seed corpus' "$1"; }

[[ $seconds =~ ^[1-9][0-9]{0,6}$ ]] || die "'$seconds' is not a number of seconds; try FUZZ_SECONDS=600"
mapfile -t targets < <(git grep --untracked --no-line-number --no-color -oE '^func Fuzz\w*' -- '*_test.go' | sed -E 's,[^/]*:func ,,' | grep -E -- "$pattern" | LC_ALL=C sort)
((${#targets[@]})) || die "no target matches '$pattern'; try a directory or a name, such as FUZZ=transport/ or FUZZ=FuzzParseToken"
share=$((seconds * 1000 / ${#targets[@]}))
((share >= 1000)) || die "${#targets[@]} targets need at least a second each; raise FUZZ_SECONDS, or select fewer with FUZZ"

module=$($go list -m) corpus=$($go env GOCACHE)/fuzz work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
echo "fuzz: ${#targets[@]} targets, $share ms each"
built='' failed=()
for target in "${targets[@]}"; do
	dir=${target%/*} name=${target##*/}
	if [[ $dir != "$built" ]]; then
		# go test -fuzz passes this flag for every dependency. Instrumenting only our code reuses their ordinary build.
		# Instrumented, the code that pager/memory runs in a cloned process outgrows its fixed stack, and does not link.
		plain=(-gcflags="$module/agent/pager/memory=")
		[[ $dir != agent/pager/memory ]] || plain=()
		$go test -c -vet=off -gcflags="$module/...=-d=libfuzzer" "${plain[@]}" -o "$work/fuzz.test" "./$dir"
		built=$dir
	fi
	# By default, minimizing one new input may take a minute. A target that was not fuzzed, or not guided, only warns.
	if { (cd "$dir" && "$work/fuzz.test" -test.run '^$' -test.fuzz "^$name\$" -test.fuzztime "${share}ms" -test.fuzzminimizetime 50x \
		-test.fuzzcachedir "$corpus/$module/$dir") >"$work/log" 2>&1 || ran_out "$work/log"; } &&
		! grep -qE 'no fuzz tests|not built with coverage' "$work/log"; then
		echo "ok   $target: $(sed -n 's/^fuzz: elapsed: [^,]*, //p' "$work/log" | tail -n 1)"
	else
		echo "FAIL $target"
		cat "$work/log"
		failed+=("$target")
	fi
done
((${#failed[@]} == 0)) || die "failed: ${failed[*]}; go test replays the inputs saved in each package's testdata/fuzz"
