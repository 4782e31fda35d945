//go:build root

package configs

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The build of CRIU executes programs that it has just made. Here go stands for it, and does the same.
func TestDepsBuildsWhereProgramsCanBeExecuted(t *testing.T) {
	dir := t.TempDir()
	const build = `#!/bin/sh
[ "$1" = install ] || exit 0
printf '#!/bin/sh\n' >"$GOBIN/golangci-lint"
chmod 700 "$GOBIN/golangci-lint"
"$GOBIN/golangci-lint"`
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go"), []byte(build), 0o700))
	const script = `mount -t tmpfs -o noexec tmp "$TMPDIR" && exec ./deps.sh golangci-lint`
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--propagation", "private", "sh", "-ec", script)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), "TOOLS="+filepath.Join(dir, "tools"), "PATH="+dir+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	left, err := filepath.Glob(filepath.Join(dir, "tools", ".build*"))
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestDepsPatchesOnlyThePinnedCRIU(t *testing.T) {
	other := filepath.Join(t.TempDir(), "criu_9.9.orig.tar.xz")
	require.NoError(t, os.WriteFile(other, []byte("another version"), 0o600))
	cache := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "./deps.sh", "criu-build")
	cmd.Env = append(os.Environ(), "CRIU_SOURCE="+other, "XDG_CACHE_HOME="+cache)
	out, err := cmd.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "the patches fit no other version")
	require.NoDirExists(t, filepath.Join(cache, "drover", "criu"))
}
