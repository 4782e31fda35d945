//go:build root

package memory

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/checkpoint-restore/go-criu/v8/crit"
	"github.com/checkpoint-restore/go-criu/v8/crit/images/pagemap"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/pager"
)

// Flags of pagemap entries: PE_* in criu/include/image.h of CRIU's source.
const entryLazy = 1 << 1

// startOdd starts the program that has memory of every kind, in the cgroup, and waits until all of its processes are done.
func startOdd(t *testing.T, cgroup string) (root int) {
	t.Helper()
	const family = 7
	huge, err := os.ReadFile("/proc/sys/vm/nr_hugepages")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile("/proc/sys/vm/nr_hugepages", []byte("16"), 0))
	t.Cleanup(func() { require.NoError(t, os.WriteFile("/proc/sys/vm/nr_hugepages", huge, 0)) })
	dir := t.TempDir()
	cmd := exec.Command("sh", "-c", fmt.Sprintf("echo $$ >%s/cgroup.procs; exec %s odd %s </dev/null >/dev/null 2>&1", cgroup, build(t), dir))
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	cmd.Env = append(os.Environ(), "GLIBC_TUNABLES=glibc.pthread.rseq=0") // otherwise the kernel may write to its memory at any time
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL)
		_ = cmd.Wait()
	})
	require.Eventually(t, func() bool {
		done, err := filepath.Glob(dir + "/[0-9]*")
		require.NoError(t, err)
		return len(done) == family
	}, second, tick)
	return cmd.Process.Pid
}

// dumped holds a process's private pages according to CRIU's images.
type dumped struct {
	all, lazy []span
	content   map[uint64][]byte
}

func readImages(t *testing.T, dir string, pid int) dumped {
	t.Helper()
	file, err := os.Open(filepath.Join(dir, fmt.Sprintf("pagemap-%d.img", pid)))
	require.NoError(t, err)
	defer file.Close()
	image, err := crit.New(file, nil, "", false, true).Decode(&pagemap.PagemapEntry{})
	require.NoError(t, err)
	head, ok := image.Entries[0].Message.(*pagemap.PagemapHead)
	require.True(t, ok)
	pages, err := os.ReadFile(filepath.Join(dir, fmt.Sprintf("pages-%d.img", head.GetPagesId())))
	require.NoError(t, err)
	d := dumped{content: make(map[uint64][]byte)}
	for _, entry := range image.Entries[1:] {
		e, ok := entry.Message.(*pagemap.PagemapEntry)
		require.True(t, ok)
		s := span{e.GetVaddr(), e.GetVaddr() + e.GetNrPages()*pager.PageSize}
		d.all = add(d.all, s)
		if e.GetFlags()&entryLazy != 0 {
			d.lazy = add(d.lazy, s)
		}
		for at := s.start; at < s.end; at += pager.PageSize {
			d.content[at], pages = pages[:pager.PageSize], pages[pager.PageSize:]
		}
	}
	require.Empty(t, pages)
	return d
}

// A page that CRIU restores lazily but a scan misses would read as zeros after the move. The processes are dumped while
// tracked.
func TestPagesAreThoseThatCRIUDumps(t *testing.T) {
	ways(t, func(t *testing.T, how Tracking) { comparedWithCRIU(t, how, nil) })
	t.Run("without PAGEMAP_SCAN", func(t *testing.T) { comparedWithCRIU(t, Hash, newEntryWalker(t)) })
}

func newEntryWalker(t *testing.T) walker {
	t.Helper()
	w, err := openEntryWalker()
	require.NoError(t, err)
	return w
}

func comparedWithCRIU(t *testing.T, how Tracking, w walker) {
	t.Helper()
	group := newCgroup(t)
	root := startOdd(t, group)
	m, err := Open(t.Context(), []Container{{Name: "c", Pid: root, Cgroup: group}}, Options{Tracking: how})
	require.NoError(t, err)
	defer m.Close()
	if w != nil {
		m.walker = w
	}
	scan(t, m)
	scan(t, m)
	images := t.TempDir()
	out, err := exec.Command("criu", "dump", "--tree", strconv.Itoa(root), "--images-dir", images, "--log-file", "log",
		"--leave-running", "--shell-job", "--file-locks").CombinedOutput()
	log, _ := exec.Command("grep", "-B3", "Error", images+"/log").Output()
	require.NoError(t, err, "%s\n%s", out, log)
	pids, err := cgroup.AllProcesses(group)
	require.NoError(t, err)
	require.Len(t, pids, 7)
	for _, pid := range pids {
		s := m.spaces[spaceOf(t, pid)]
		require.NotNil(t, s)
		d := readImages(t, images, s.id.Pid)
		own := s.present
		for _, seg := range s.shared {
			own = minus(own, []span{seg.span})
		}
		require.Empty(t, minus(d.lazy, own), "lazy in CRIU's images of %d, and missed", pid)
		require.Empty(t, minus(own, d.all), "not in CRIU's images of %d", pid)
		require.Empty(t, minus(minus(d.all, own), code(t, pid)), "in CRIU's images of %d, and missed", pid)
		require.Greater(t, count(d.lazy), 2000)
		require.NoError(t, m.CheckAdded(s.id, slices.Values(runs(nil, s.id, d.lazy))))
		into := make([]byte, pager.PageSize)
		for _, o := range own {
			for at := o.start; at < o.end; at += pager.PageSize {
				n, err := m.Read(pager.Run{Space: s.id, Start: at, Pages: 1}, into)
				require.NoError(t, err)
				require.Len(t, into, n, "%x of %d", at, pid)
				require.True(t, bytes.Equal(d.content[at], into), "%x of %d", at, pid)
			}
		}
	}
}

// code returns the executable ranges of a process. CRIU dumps the vDSO to compare it. It also writes a system call into another
// code page during the dump, which makes that page private.
func code(t *testing.T, pid int) []span {
	t.Helper()
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	require.NoError(t, err)
	var list []span
	for line := range bytes.Lines(maps) {
		var s span
		var perms string
		_, err = fmt.Sscanf(string(line), "%x-%x %s", &s.start, &s.end, &perms)
		require.NoError(t, err)
		if perms == "r-xp" {
			list = append(list, s)
		}
	}
	require.NotEmpty(t, list)
	return list
}
