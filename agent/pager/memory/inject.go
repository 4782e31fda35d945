package memory

import (
	"errors"
	"fmt"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Write-protect tracking needs a userfaultfd created by the tracked process itself. Each process is therefore stopped with
// ptrace for about 0.1 ms and made to call userfaultfd and close, using a system call instruction in its vDSO. pidfd_getfd(2)
// copies the descriptor between the two calls. The process's memory is not modified.
//
// If the tracer died during this, the process would be left with the wrong registers. So the tracer is a forked child with a
// single thread, which finishes even if this process dies. It shares our descriptor table, so the descriptors that it takes are
// ours, and are closed once both processes have exited.

// victim is a process in which to create a userfaultfd.
type victim struct {
	thread  int64  // any thread of the process
	pidfd   int64  // of the process
	syscall uint64 // address of a system call instruction

	done  int64 // set last
	fd    int64 // the userfaultfd in this process, or -1
	errno int64 // the error if fd is -1
}

// operation is shared with the child. It lives outside the Go heap.
type operation struct {
	count   int64
	next    int64 // index of the next victim
	scratch scratch
	victims [256]victim
}

// injectTimeout is how long to wait for the child. It takes longer only if the pod is frozen meanwhile, because the child then
// waits for the thaw.
const injectTimeout = 2 * time.Second

// operate creates a userfaultfd in each process, up to the capacity of an operation. A failure for one process is recorded in
// its entry. The caller closes the descriptors.
func operate(on []victim) ([]victim, error) {
	memory, err := unix.Mmap(-1, 0, int(unsafe.Sizeof(operation{})), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("sharing memory with a child: %w", err)
	}
	op := (*operation)(unsafe.Pointer(unsafe.SliceData(memory)))
	op.count = int64(copy(op.victims[:], on))
	for i := range op.victims[:op.count] {
		op.victims[i].fd, op.victims[i].errno = -1, int64(unix.EAGAIN)
	}
	finished := make(chan error, 1)
	go func() {
		var err error
		for op.next < op.count && err == nil {
			before := op.next
			if err = fork(op); err == nil && op.next == before {
				err = errors.New("the child has done nothing")
			}
		}
		finished <- err
	}()
	late := time.NewTimer(injectTimeout)
	defer late.Stop()
	select {
	case err = <-finished:
		results := append([]victim(nil), op.victims[:op.count]...)
		return results, errors.Join(err, unix.Munmap(memory))
	case <-late.C:
		go abandon(op, memory, finished)
		return nil, errors.New("a process can't be stopped, perhaps because the pod was frozen just now")
	}
}

// abandon waits for an operation that has timed out and releases its resources.
func abandon(op *operation, memory []byte, finished <-chan error) {
	if <-finished != nil {
		return // the child's progress is unknown
	}
	for _, v := range op.victims[:op.count] {
		if v.fd >= 0 {
			unix.Close(int(v.fd))
		}
	}
	_ = unix.Munmap(memory)
}

// fork starts a child for the victims from op.next on and waits for it to exit. The child exits early if a process does not
// stop promptly, so that the process is not left waiting.
func fork(op *operation) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// The child must not run our signal handlers.
	var all, old unix.Sigset_t
	for i := range all.Val {
		all.Val[i] = ^all.Val[i]
	}
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &all, &old); err != nil {
		return fmt.Errorf("blocking signals: %w", err)
	}
	pid, errno := clone(op)
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &old, nil); err != nil {
		return fmt.Errorf("restoring the signal mask: %w", err)
	}
	if errno != 0 {
		return fmt.Errorf("starting a child: %w", errno)
	}
	for {
		_, err := unix.Wait4(pid, nil, unix.WALL, nil)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// clone is fork(2) with shared descriptors. The child has no runtime: no allocation, no growing stack, no lock.
//
//go:nosplit
//go:norace
//go:noinline
func clone(op *operation) (pid int, errno unix.Errno) {
	child, _, e := unix.RawSyscall6(unix.SYS_CLONE, unix.CLONE_FILES, 0, 0, 0, 0, 0)
	if child != 0 || e != 0 {
		return int(child), e
	}
	for op.next < op.count {
		v := &op.victims[op.next]
		stopped := treat(v, &op.scratch)
		op.next++
		v.done = 1
		if !stopped {
			break // exiting detaches from the process
		}
	}
	for {
		_, _, _ = unix.RawSyscall(unix.SYS_EXIT_GROUP, 0, 0, 0)
	}
}
