//go:build root

package criu

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const (
	// workersVariable makes a pod fork workers, unless it is empty.
	workersVariable = "DROVER_TEST_WORKERS"
	// relocated is how many bytes of a file the pod has copied privately by then.
	relocated     = 4 << 20
	relocatedFile = "/relocated"
	// relocatedMark is at the start of the last of those pages.
	relocatedMark = "relocated by the first process"
	workers       = 3
)

// forkWorkers returns when the workers exist and have each changed a page.
func forkWorkers() error {
	if err := os.WriteFile(relocatedFile, make([]byte, relocated), 0o600); err != nil {
		return err
	}
	file, err := unix.Open(relocatedFile, unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer unix.Close(file)
	pages, err := unix.Mmap(file, 0, relocated, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE)
	if err != nil {
		return err
	}
	var done [2]int
	if err := unix.Pipe(done[:]); err != nil {
		return err
	}
	_, _ = rand.Read(pages) // never fails
	copy(pages[relocated-page:], relocatedMark)
	forkThree((*[relocated]byte)(pages), uintptr(done[1]))
	unix.Close(done[1])
	_, err = unix.Read(done[0], make([]byte, 1)) // until all have closed it
	pages[0]++
	unix.Close(done[0])
	return err
}

// forkThree creates three processes: a child with the same mapping as its parent; a grandchild whose mapping is split
// in two, so that a restore can't recreate it by forking; and a second child, which has discarded a page. None has a Go
// runtime.
//
//go:nosplit
//go:norace
func forkThree(pages *[relocated]byte, done uintptr) {
	at := uintptr(unsafe.Pointer(pages))
	switch {
	case raw(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0) == 0:
		pages[1*page]++
		if raw(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0) == 0 {
			pages[2*page]++
			raw(unix.SYS_MPROTECT, at, relocated/2, unix.PROT_READ)
		}
	case raw(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0) == 0:
		raw(unix.SYS_MADVISE, at+3*page, page, unix.MADV_DONTNEED)
	default:
		return
	}
	raw(unix.SYS_CLOSE, done, 0, 0)
	for {
		raw(unix.SYS_PPOLL, 0, 0, 0)
	}
}

// raw makes a system call in a process that has no runtime to report errors. A failed fork shows in the number of
// processes.
//
//go:nosplit
//go:norace
func raw(call, a, b, c uintptr) uintptr {
	result, _, _ := unix.RawSyscall6(call, a, b, c, 0, 0, 0)
	return result
}

// relocations returns the digest of each process's copy of that file.
func (s *site) relocations(t *testing.T) (all [][sha256.Size]byte) {
	t.Helper()
	require.NoError(t, eachProcess(s.freezer().Path(), func(pid int) error {
		maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
		require.NoError(t, err)
		found := regexp.MustCompile(`(?m)^(\w+)-.*` + relocatedFile + `$`).FindSubmatch(maps)
		if found == nil { // a process of the restore itself
			return nil
		}
		at, err := strconv.ParseInt(string(found[1]), 16, 64)
		require.NoError(t, err)
		mem, err := os.Open(fmt.Sprintf("/proc/%d/mem", pid))
		require.NoError(t, err)
		defer mem.Close()
		content := make([]byte, relocated)
		_, err = mem.ReadAt(content, at)
		all = append(all, sha256.Sum256(content))
		return err
	}))
	return all
}

func TestWhatWorkersShareIsDumpedOnce(t *testing.T) {
	t.Setenv(workersVariable, "yes")
	from, to := newSites(t)
	c := from.start(t)
	want := from.relocations(t)
	require.Len(t, want, 1+workers)

	// After a restore, a process has its own copy if CRIU doesn't recognize its mapping as its parent's.
	for _, most := range []int{1, workers} {
		o := from.dump(t)
		o.LeaveForked = true
		d, err := StartDump(limited(t), o)
		require.NoError(t, err, "CRIU lacks the patches in configs/criu: run make deps")
		require.NoError(t, o.Freezer.Freeze(limited(t)))
		require.NoError(t, d.Run(limited(t), from.mute, from.pack))
		times := timesDumped(t, o.Images)
		require.NotZero(t, times)
		require.LessOrEqual(t, times, most)

		to.takeOver(t, from, to.prepare(t, from, o.Images), c)
		require.ElementsMatch(t, want, to.relocations(t))
		from, to = to, from
	}
}

// timesDumped returns how many copies of that file's last page the images hold.
func timesDumped(t *testing.T, images string) (n int) {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(images, "pages-*.img"))
	require.NoError(t, err)
	for _, path := range all {
		pages, err := os.ReadFile(path)
		require.NoError(t, err)
		for p := range slices.Chunk(pages, page) {
			if bytes.HasPrefix(p, []byte(relocatedMark)) {
				n++
			}
		}
	}
	return n
}
