//go:build root

package criu

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"unsafe"

	"golang.org/x/sys/unix"
)

// watchedDir is not among the directories that CRIU searches by default.
const watchedDir = "/srv/watched"

// held is a pod's open files that a restore can't find by name, and the files that it watches.
type held struct {
	linked, image *os.File // an unlinked file that still has another name; an unlinked file of the image
	text          []byte   // content of the latter
	stat          *os.File // of one of its threads
	watch         int
	semaphore     []byte
}

func hold() (*held, error) {
	h := &held{}
	err := errors.Join(os.MkdirAll(watchedDir, 0o755), os.WriteFile("/srv/first", []byte("linked"), 0o600))
	if err == nil {
		err = os.Link("/srv/first", "/srv/second")
	}
	if err == nil {
		h.linked, err = os.Open("/srv/first")
	}
	if err == nil {
		h.image, err = os.Open("/etc/passwd")
	}
	if err == nil {
		h.text, err = os.ReadFile("/etc/passwd")
	}
	if err == nil {
		h.watch, err = unix.InotifyInit1(unix.IN_NONBLOCK)
	}
	if err == nil {
		_, err = unix.InotifyAddWatch(h.watch, watchedDir, unix.IN_CREATE)
	}
	if err == nil {
		h.stat, err = statOfThread()
	}
	if err == nil {
		h.semaphore, err = openSemaphore()
	}
	if err == nil {
		err = pprof.StartCPUProfile(io.Discard) // by a timer for each thread
	}
	return h, errors.Join(err, os.Remove("/srv/first"), os.Remove("/etc/passwd"))
}

const semaphoreName = "/dev/shm/sem.held"

// openSemaphore imitates glibc's sem_open(3): it maps a file and then unlinks that name.
func openSemaphore() ([]byte, error) {
	f, err := os.CreateTemp("/dev/shm", "sem.")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := errors.Join(f.Truncate(32), os.Link(f.Name(), semaphoreName), os.Remove(f.Name())); err != nil {
		return nil, err
	}
	return unix.Mmap(int(f.Fd()), 0, 32, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
}

// registerRseq gives the calling thread an area for restartable sequences, as glibc does for all threads. The kernel writes to it
// during a restore.
func registerRseq() error {
	const size = 32
	area, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	_, _, errno := unix.RawSyscall6(unix.SYS_RSEQ, uintptr(unsafe.Pointer(&area[0])), size, 0, 0, 0, 0)
	if errno != 0 && errno != unix.EINVAL { // with cgo, glibc has registered its own
		return fmt.Errorf("rseq: %w", errno)
	}
	return nil
}

// statOfThread opens a /proc file of a thread other than the main one. The thread keeps running.
func statOfThread() (*os.File, error) {
	type result struct {
		file *os.File
		err  error
	}
	opened := make(chan result)
	go func() {
		runtime.LockOSThread()
		var r result
		if unix.Gettid() == os.Getpid() {
			r.file, r.err = statOfThread()
		} else {
			r.file, r.err = os.Open("/proc/thread-self/stat")
		}
		r.err = errors.Join(r.err, registerRseq())
		opened <- r
		select {}
	}()
	r := <-opened
	return r.file, r.err
}

// check reports what has changed.
func (h *held) check() error {
	text := make([]byte, len(h.text)+1)
	if n, _ := h.linked.ReadAt(text, 0); string(text[:n]) != "linked" {
		return fmt.Errorf("the file that lost a name has %q", text[:n])
	}
	if n, _ := h.image.ReadAt(text, 0); !bytes.Equal(text[:n], h.text) {
		return fmt.Errorf("the file of the image has %d bytes and not %d", n, len(h.text))
	}
	if n, err := h.stat.ReadAt(make([]byte, 4096), 0); n == 0 {
		return fmt.Errorf("the file of a thread is empty: %w", err)
	}
	h.semaphore[0]++
	if named, err := os.ReadFile(semaphoreName); !bytes.Equal(named, h.semaphore) {
		return fmt.Errorf("the semaphore is another one by its name: %w", err)
	}
	if names, _ := filepath.Glob("/srv/*"); len(names) != 2 { // the watched directory and the remaining name
		return fmt.Errorf("there are %q", names)
	}
	path := filepath.Join(watchedDir, "new")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Remove(path)); err != nil {
		return err
	}
	if n, err := unix.Read(h.watch, make([]byte, 4096)); n < unix.SizeofInotifyEvent || err != nil {
		return fmt.Errorf("the watch says nothing: %d, %w", n, err)
	}
	return nil
}
