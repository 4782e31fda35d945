package waits

import "golang.org/x/sys/unix"

const (
	sysPoll      = unix.SYS_POLL
	sysEpollWait = unix.SYS_EPOLL_WAIT
	// forgetsCalls means that /proc doesn't show which call a frozen thread was in.
	forgetsCalls = false
)

type buffers struct{} //nolint:unused // see Thread

//go:nosplit
//go:norace
func (t *Thread) repeat() {
	if r := &t.Regs; -r.Rax == uint64(unix.EINTR) && (endless(r.Orig_rax, r.Rdx, r.R10, r.R8) || onSocket(r.Orig_rax)) {
		r.Rax = 1<<64 - restartUnlessHandled
		_ = t.Store() // fails only if the thread was killed
	}
}
