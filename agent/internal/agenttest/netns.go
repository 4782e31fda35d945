package agenttest

import (
	"os/exec"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sys/unix"
)

// OnBareHost runs f in a new, empty network namespace.
func OnBareHost(t *testing.T, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so the thread and its namespace end with the goroutine
		if assert.NoError(t, unix.Unshare(unix.CLONE_NEWNET)) {
			f()
		}
	}()
	<-done
}

// Run runs a command that must succeed.
func Run(t *testing.T, command string, args ...string) {
	t.Helper()
	out, err := exec.Command(command, args...).CombinedOutput()
	assert.NoError(t, err, "%s", out)
}
