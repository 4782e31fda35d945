//go:build root

package fill

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// runVictim imitates a process that CRIU restores. It prints the address of its memory, reads a work directory, and hands the
// memory to the pager there as CRIU does. It runs the workload kind until its input ends, and then checks all its memory.
func runVictim(kind, size string) error {
	pages, err := strconv.Atoi(size)
	if err != nil {
		return err
	}
	m, err := newMemory(pages)
	if err != nil {
		return err
	}
	for i := range pages {
		*m.tag(i) = tagOf(i)
	}
	fmt.Println(uintptr(m.base))
	input := bufio.NewScanner(os.Stdin)
	if !input.Scan() {
		return errors.New("no work directory")
	}
	if kind == "huge" {
		if errno := m.advise(0, pages, unix.MADV_HUGEPAGE); errno != 0 {
			return errno
		}
	}
	if err := m.hand(input.Text()); err != nil {
		return fmt.Errorf("handing over: %w", err)
	}
	fmt.Println("restored")
	ended := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()
	work := map[string]func(<-chan struct{}) error{"idle": m.idle, "huge": m.idle, "churn": m.churn, "crowd": m.crowd, "touch": m.touch, "burst": m.burst, "chase": m.chase, "fork": m.fork}[kind]
	if err := work(ended); err != nil {
		return err
	}
	for i := range pages {
		if err := m.check(i); err != nil {
			return err
		}
	}
	fmt.Println("right")
	return nil
}

// tagOf returns the initial tag of page i. Every 16th page is zero.
func tagOf(i int) uint64 {
	if i%16 == 15 {
		return 0
	}
	return uint64(i) + 1
}

// hand registers the memory and sends the userfaultfd to the pager (criu/uffd.c, setup_uffd).
func (m *memory) hand(work string) error {
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC|unix.O_NONBLOCK, 0, 0)
	if errno != 0 {
		return errno
	}
	defer unix.Close(int(fd))
	const events = 1<<1 | 1<<2 | 1<<3 | 1<<6 // UFFD_FEATURE_EVENT_FORK, _REMAP, _REMOVE, _UNMAP
	api := [3]uint64{0xaa, events}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, 0xc018aa3f, uintptr(unsafe.Pointer(&api))); errno != 0 { // UFFDIO_API
		return errno
	}
	register := [4]uint64{uint64(uintptr(m.base)), uint64(m.pages) * pager.PageSize, 1}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, 0xc020aa00, uintptr(unsafe.Pointer(&register))); errno != 0 { // UFFDIO_REGISTER, missing
		return errno
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: filepath.Join(work, restoreSocketName), Net: "unix"})
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Write(binary.NativeEndian.AppendUint32(nil, uint32(victimPid))); err != nil {
		return err
	}
	if _, _, err := conn.WriteMsgUnix([]byte{0}, unix.UnixRights(int(fd)), nil); err != nil {
		return err
	}
	_, err = conn.Write(binary.NativeEndian.AppendUint32(nil, finished))
	return err
}

const victimPid = 17

// idle waits for the end.
func (m *memory) idle(ended <-chan struct{}) error {
	<-ended
	return nil
}

// fork waits for a signal and then forks a child that exits immediately.
func (m *memory) fork(ended <-chan struct{}) error {
	signalled := make(chan os.Signal, 1)
	signal.Notify(signalled, unix.SIGUSR1)
	fmt.Println("ready")
	<-signalled
	pid, errno := forkAndExit()
	if errno != 0 {
		return errno
	}
	fmt.Println("forked")
	<-ended
	return reap(pid, 0)
}

//go:noinline
//go:norace
//go:nosplit
func forkAndExit() (uintptr, unix.Errno) {
	pid, _, errno := unix.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if errno == 0 && pid == 0 {
		exit(0)
	}
	return pid, errno
}

// chase remaps a block to a free range while a second thread remaps another block into its place. The first remap's unmap event
// arrives after the second remap event.
func (m *memory) chase(ended <-chan struct{}) error {
	const first, second, free = 0, block, 2 * block
	size := uintptr(block * pager.PageSize)
	if _, _, errno := unix.Syscall(unix.SYS_MUNMAP, uintptr(m.at(free)), size, 0); errno != 0 {
		return errno
	}
	signalled := make(chan os.Signal, 1)
	signal.Notify(signalled, unix.SIGUSR1)
	fmt.Println("ready")
	<-signalled
	moved := make(chan unix.Errno, 2)
	for _, way := range [][2]int{{first, free}, {second, first}} {
		go func() {
			_, _, errno := unix.Syscall6(unix.SYS_MREMAP, uintptr(m.at(way[0])), size, size, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED, uintptr(m.at(way[1])), 0)
			moved <- errno
		}()
		nap(50 * time.Millisecond)
	}
	fmt.Println("moves")
	if errno := cmp.Or(<-moved, <-moved); errno != 0 {
		return errno
	}
	for i := range block {
		*m.tag(free + i), *m.tag(first + i) = *m.tag(first + i), *m.tag(second + i)
	}
	if errno := m.renew(second, block); errno != 0 {
		return errno
	}
	<-ended
	return nil
}

// churn checks, writes, discards, replaces, moves and forks, all the time.
func (m *memory) churn(ended <-chan struct{}) error {
	r := rand.New(rand.NewPCG(uint64(os.Getpid()), uint64(time.Now().UnixNano())))
	runtime.LockOSThread()
	var done [8]int
	defer func() { fmt.Println("did", done) }()
	children := map[uintptr]bool{}
	for next := uint64(1) << 32; ; next++ {
		select {
		case <-ended:
			for pid := range children {
				if err := reap(pid, 0); err != nil {
					return err
				}
			}
			return nil
		default:
		}
		i, at := r.IntN(m.pages), r.IntN(m.pages/block)*block
		op := [16]int{0, 0, 0, 0, 0, 1, 1, 1, 2, 2, 3, 4, 5, 6, 7, 0}[r.IntN(16)]
		var errno unix.Errno
		switch op {
		case 0:
			if err := m.check(i); err != nil {
				return err
			}
		case 1:
			m.write(i, next)
		case 2:
			errno = m.advise(i, min(1+r.IntN(5), m.pages-i), unix.MADV_DONTNEED)
		case 3: // may keep its old content until it is written
			if errno = m.advise(i, 1, unix.MADV_FREE); errno == 0 {
				m.write(i, next)
			}
		case 4:
			errno = m.renew(at, block)
		case 5, 6:
			to := r.IntN(m.pages/block) * block
			if to == at {
				continue
			}
			errno = m.move(at, to, block, uintptr(r.IntN(2))*unix.MREMAP_DONTUNMAP)
		case 7:
			var pid uintptr
			if pid, errno = m.inChild(r.Uint64(), r.IntN(3)); errno == 0 {
				children[pid] = true
			}
			for pid := range children {
				if len(children) < 4 {
					break
				}
				if err := reap(pid, 0); err != nil {
					return err
				}
				delete(children, pid)
			}
		}
		if errno != 0 {
			return fmt.Errorf("operation %d: %w", op, errno)
		}
		done[op]++
	}
}

func reap(pid uintptr, options int) error {
	var status unix.WaitStatus
	if _, err := unix.Wait4(int(pid), &status, options, nil); err != nil {
		return err
	}
	if status != 0 {
		return fmt.Errorf("a child ended with %d, signal %d", status.ExitStatus(), status.Signal())
	}
	return nil
}

// crowd runs hundreds of threads that fault on the same pages at once, and then on each other's.
func (m *memory) crowd(ended <-chan struct{}) error {
	const threads = 200
	var wg sync.WaitGroup
	errs := make([]error, threads)
	begin := make(chan struct{})
	var ready atomic.Int32
	for t := range threads {
		wg.Go(func() {
			runtime.LockOSThread()
			ready.Add(1)
			<-begin
			for n := range m.pages {
				i := n
				if t%2 == 1 {
					i = (n + t*m.pages/threads) % m.pages
				}
				if err := m.check(i); err != nil {
					errs[t] = err
					return
				}
			}
		})
	}
	for ready.Load() < threads {
		runtime.Gosched()
	}
	close(begin)
	wg.Wait()
	<-ended
	return cmp.Or(errs...)
}

// touch measures fault latency from the end of the memory, while the pager fills it from the start.
func (m *memory) touch(ended <-chan struct{}) error {
	runtime.LockOSThread()
	var took []time.Duration
	var sum uint64 // keeps the reads from being optimized away
	for i := m.pages - 1; i > 0; i -= 7 {
		select {
		case <-ended:
			i = 0
			continue
		default:
		}
		start := time.Now()
		sum += *(*uint64)(m.at(i))
		took = append(took, time.Since(start))
		t := unix.NsecToTimespec(200e3)
		_ = unix.Nanosleep(&t, nil)
	}
	slices.Sort(took)
	fmt.Println("took", len(took), sum, took[len(took)/2], took[len(took)*99/100], took[len(took)-1])
	<-ended
	return nil
}

// burst measures thousands of consecutive faults on random pages, like a program that processes its backlog.
func (m *memory) burst(ended <-chan struct{}) error {
	runtime.LockOSThread()
	const pages = 4000
	r := rand.New(rand.NewPCG(1, 1))
	var sum uint64
	start := time.Now()
	for range pages {
		sum += *(*uint64)(m.at(r.IntN(m.pages)))
	}
	fmt.Println("took", time.Since(start)/pages, "a page", sum)
	<-ended
	return nil
}
