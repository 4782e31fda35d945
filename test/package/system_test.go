//go:build packaging

package packaging

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/doctor"
)

// run runs a command at the top of the repository, and returns its standard output.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = "../..", append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s %s\n%s\n%s", name, strings.Join(args, " "), out, &stderr)
	return strings.TrimSpace(string(out))
}

// system is the root directory of a minimal installation of this machine's distribution.
type system string

func newSystem(t *testing.T) system {
	t.Helper()
	require.Zero(t, os.Geteuid(), "needs root: run make test-package")
	s := system(filepath.Join(t.TempDir(), "root"))
	run(t, nil, "unshare", "--mount", "--propagation", "private", "sh", "-ec", `
. /etc/os-release
[ "$ID" = ubuntu ] && components=main,universe || components=main
mmdebstrap --quiet --mode=root --variant=apt --include=mount --format=directory --components=$components --dpkgopt=force-unsafe-io \
	--skip=cleanup/apt/lists "$VERSION_CODENAME" "$0"`, string(s))
	// Packages must not start services: chrony would set this machine's clock.
	s.write(t, "/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n")
	return s
}

func (s system) path(name string) string { return filepath.Join(string(s), name) }

func (s system) write(t *testing.T, name, program string) {
	t.Helper()
	require.NoError(t, os.WriteFile(s.path(name), []byte(program), 0o755))
}

// sh runs a Bash script in the system, and returns its standard output.
func (s system) sh(t *testing.T, script string) string {
	t.Helper()
	return run(t, nil, "test/package/enter.sh", string(s), script)
}

// finding runs a doctor command and returns one finding of its report.
func (s system) finding(t *testing.T, command, check string) doctor.Finding {
	t.Helper()
	var report doctor.Report
	require.NoError(t, json.Unmarshal([]byte(s.sh(t, command)), &report))
	i := slices.IndexFunc(report.Findings, func(f doctor.Finding) bool { return f.Check == check })
	require.NotEqual(t, -1, i, "no finding %q in %+v", check, report)
	return report.Findings[i]
}
