//go:build root

package lab

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/internal/testlab"
)

func TestLabOfAnotherRunStaysUntilThatRunIsGone(t *testing.T) {
	run := exec.CommandContext(t.Context(), "sleep", "600")
	require.NoError(t, run.Start())
	ours, theirs, users := testlab.Name("same"), fmt.Sprintf("test-pid-%d-same", run.Process.Pid), fmt.Sprintf("demo-%d", run.Process.Pid)
	noLeaks(t, ours, theirs, users)
	other, kept := up(t, testOptions(theirs)), up(t, testOptions(users))

	require.NoError(t, up(t, testOptions(ours)).Down(t.Context()))
	require.NoError(t, other.whole())

	require.NoError(t, run.Process.Kill())
	require.Error(t, run.Wait())
	up(t, testOptions(ours))
	require.NoDirExists(t, filepath.Join(stateRoot, theirs))
	require.NoError(t, kept.whole(), "a lab that a user named has no owner")
}
