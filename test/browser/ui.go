//go:build root

package browser

import (
	"encoding/json"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// UI is a running `drover ui`.
type UI struct {
	Link  string // the first link that it printed
	cmd   *exec.Cmd
	links *json.Decoder
}

// StartUI runs `drover ui` for the agent at socket, until the test ends.
func StartUI(t testing.TB, executable, socket string) *UI {
	t.Helper()
	keepThread(t)
	u := &UI{cmd: exec.Command(executable, "ui", "--socket", socket, "-o", "json")}
	u.cmd.Stderr = os.Stderr
	u.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := u.cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, u.cmd.Start())
	t.Cleanup(func() { u.Stop(t) })
	u.links = json.NewDecoder(out)
	u.Link = u.readLink(t)
	return u
}

// keepThread keeps the test on its thread. A child's parent-death signal comes when the thread that started it ends, and any
// other thread may end after it has entered a lab's namespace.
func keepThread(t testing.TB) {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
}

// NewLink asks for another link.
func (u *UI) NewLink(t testing.TB) string {
	t.Helper()
	require.NoError(t, u.cmd.Process.Signal(syscall.SIGUSR1))
	return u.readLink(t)
}

func (u *UI) readLink(t testing.TB) string {
	t.Helper()
	var link struct{ URL string }
	require.NoError(t, u.links.Decode(&link))
	return link.URL
}

// Stop interrupts the command, and checks that it exits with 0. Calling it twice is harmless.
func (u *UI) Stop(t testing.TB) {
	t.Helper()
	if u.cmd.ProcessState == nil {
		assert.NoError(t, u.cmd.Process.Signal(os.Interrupt))
		assert.NoError(t, u.cmd.Wait())
	}
}
