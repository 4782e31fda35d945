//go:build root

package cgroup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// systemd removes a cgroup as soon as it is empty. A link to an open file of a removed cgroup reproduces the moment between
// the lookup of a file and its use.
func TestACgroupMayBeRemovedWhileItsFileIsInUse(t *testing.T) {
	removed := bothFreezers()["v2"].dir
	require.NoError(t, os.Mkdir(removed, 0o755))
	held, err := os.Open(filepath.Join(removed, "cgroup.freeze"))
	require.NoError(t, unix.Rmdir(removed))
	require.NoError(t, err)
	defer held.Close()
	f, file := Freezer{dir: t.TempDir(), v2: true}, fmt.Sprint("/proc/self/fd/", held.Fd())
	require.NoError(t, os.Symlink(file, filepath.Join(f.dir, "cgroup.freeze")))
	require.ErrorIs(t, f.thaw(), unix.ENODEV)

	member := exec.CommandContext(t.Context(), "sleep", "600")
	require.NoError(t, member.Start())
	t.Cleanup(func() { _ = member.Wait() }) // reports that it was killed
	require.NoError(t, os.WriteFile(filepath.Join(f.dir, "cgroup.procs"), fmt.Appendln(nil, member.Process.Pid), 0o600))
	oneRound, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, f.KillAndWait(oneRound), context.Canceled)
	require.NoError(t, set(file, "0"))
}
