// Package sysv lists, opens and creates System V shared memory segments in another IPC namespace. A segment is returned as a
// tmpfs file, which is how the kernel implements it (ipc/shm.c). The open file does not count as an attachment and does not
// prevent removal.
package sysv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// Namespace is an open IPC namespace. It keeps the namespace and its segments alive until it is closed.
type Namespace struct {
	file *os.File
	list *os.File // /proc/sysvipc/shm, which shows the namespace of the thread that opened it
}

// Open opens the namespace at path, which is /proc/PID/ns/ipc or a bind mount of it.
func Open(path string) (*Namespace, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	n := &Namespace{file: file}
	err = n.inside(func() (err error) {
		n.list, err = os.Open("/proc/sysvipc/shm")
		return err
	})
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return n, nil
}

// Close releases the namespace. n may be nil.
func (n *Namespace) Close() error {
	if n == nil {
		return nil
	}
	return errors.Join(n.list.Close(), n.file.Close())
}

// Listed describes a segment of a namespace.
type Listed struct {
	pager.Segment
	// Attached is the time of the last attach in seconds of CLOCK_REALTIME_COARSE, or 0 if there was none. A fork and
	// [Namespace.File] also update it.
	Attached int64
	Mappings int   // number of current attachments
	Held     int64 // bytes that are in memory or swapped out
}

// List returns the namespace's segments; see proc_sysvipc(5).
func (n *Namespace) List() ([]Listed, error) {
	text, err := io.ReadAll(io.NewSectionReader(n.list, 0, math.MaxInt64))
	if err != nil {
		return nil, fmt.Errorf("listing System V segments: %w", err)
	}
	_, text, _ = bytes.Cut(text, []byte{'\n'})
	var all []Listed
	for line := range bytes.Lines(text) {
		var s Listed
		var other string
		var resident, swapped int64
		_, err := fmt.Sscan(string(line), &s.Key, &s.ID, &other, &s.Size, &other, &other, &s.Mappings, // perms, cpid, lpid
			&other, &other, &other, &other, &s.Attached, &other, &other, &resident, &swapped) // uid, gid, cuid, cgid, dtime, ctime
		if s.Held = resident + swapped; err != nil {
			return nil, fmt.Errorf("listing System V segments: %q: %w", line, err)
		}
		all = append(all, s)
	}
	return all, nil
}

// File opens a segment for reading, which attaches it briefly. It returns os.ErrNotExist if no segment has that id.
func (n *Namespace) File(id int) (f *os.File, err error) {
	err = n.inside(func() error {
		f, err = open(id, os.O_RDONLY)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("opening System V segment %d: %w", id, err)
	}
	return f, nil
}

func open(id, flag int) (*os.File, error) {
	attached, err := unix.SysvShmAttach(id, 0, unix.SHM_RDONLY)
	if gone(err) {
		return nil, os.ErrNotExist
	}
	if err != nil {
		return nil, err
	}
	start := uintptr(unsafe.Pointer(unsafe.SliceData(attached)))
	end := start + uintptr((len(attached)+os.Getpagesize()-1)&^(os.Getpagesize()-1))
	f, err := os.OpenFile(fmt.Sprintf("/proc/self/map_files/%x-%x", start, end), flag, 0)
	return f, errors.Join(err, unix.SysvShmDetach(attached))
}

// gone reports whether err means that the segment does not exist or is being removed.
func gone(err error) bool { return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EIDRM) }

// Make creates a zeroed segment that only root may attach, and opens it for writing. It fails if the key or the id is taken.
func (n *Namespace) Make(s pager.Segment) (f *os.File, err error) {
	err = n.inside(func() error {
		if err := os.WriteFile("/proc/sys/kernel/shm_next_id", []byte(strconv.Itoa(s.ID)), 0); err != nil { // as CRIU does it
			return err
		}
		id, err := unix.SysvShmGet(int(s.Key), int(s.Size), unix.IPC_CREAT|unix.IPC_EXCL|0o600)
		if err != nil {
			return err
		}
		if id != s.ID {
			return errors.Join(errors.New("another one is in its place"), remove(id))
		}
		if f, err = open(id, os.O_RDWR); err != nil {
			return errors.Join(err, remove(id))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("making System V segment %d: %w", s.ID, err)
	}
	return f, nil
}

// Remove marks a segment for removal after its last detach (IPC_RMID in shmctl(2)). A missing segment is not an error.
func (n *Namespace) Remove(id int) error {
	if err := n.inside(func() error { return remove(id) }); err != nil {
		return fmt.Errorf("removing System V segment %d: %w", id, err)
	}
	return nil
}

func remove(id int) error {
	if _, err := unix.SysvShmCtl(id, unix.IPC_RMID, nil); !gone(err) {
		return err
	}
	return nil
}

// inside runs do on a thread that has entered the namespace.
func (n *Namespace) inside(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWIPC); err != nil {
			done <- fmt.Errorf("entering %s: %w", n.file.Name(), err)
			return
		}
		done <- do()
	}()
	return <-done
}
