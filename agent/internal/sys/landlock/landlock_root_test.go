//go:build root

package landlock

import (
	"errors"
	"runtime"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestOnlyARestrictedThreadIsFound(t *testing.T) {
	d, err := Open()
	attributes := unix.LandlockRulesetAttr{Handled_access_fs: unix.LANDLOCK_ACCESS_FS_MAKE_CHAR}
	ruleset, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attributes)), unsafe.Sizeof(attributes), 0)
	if errors.Is(errno, errors.ErrUnsupported) { // this kernel has no Landlock
		require.ErrorIs(t, err, errors.ErrUnsupported)
		return
	}
	require.NoError(t, err)
	defer d.Close()
	defer unix.Close(int(ruleset))

	runtime.LockOSThread() // never unlocked, so the restricted thread exits
	require.False(t, d.Restricted(unix.Gettid()))
	_, _, errno = unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, ruleset, 0, 0)
	require.Zero(t, errno)
	require.True(t, d.Restricted(unix.Gettid()))
	require.False(t, d.Restricted(unix.Getppid()))
}
