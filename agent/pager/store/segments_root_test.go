//go:build root

package store

import (
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/sysv"
)

// newIPC makes an IPC namespace, and returns its path.
func newIPC(t *testing.T) string {
	holder := exec.CommandContext(t.Context(), "sleep", "600")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWIPC}
	require.NoError(t, holder.Start())
	t.Cleanup(func() { _ = holder.Wait() }) // it was killed
	return fmt.Sprintf("/proc/%d/ns/ipc", holder.Process.Pid)
}

// segmentsIn returns the content of each segment in a namespace.
func segmentsIn(t *testing.T, ipc string) map[pager.Segment][]byte {
	in, err := sysv.Open(ipc)
	require.NoError(t, err)
	defer in.Close()
	all, err := in.List()
	require.NoError(t, err)
	contents := map[pager.Segment][]byte{}
	for _, s := range all {
		f, err := in.File(s.ID)
		require.NoError(t, err)
		contents[s.Segment], err = io.ReadAll(f)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	return contents
}

func TestSegmentsAreMadeInThePodsNamespace(t *testing.T) {
	ended := pager.Segment{ID: 0, Key: -5, Size: pager.PageSize}
	heir := pager.Segment{ID: 32771, Key: -5, Size: 2 * pager.PageSize} // arrives while the other still has the key
	private := pager.Segment{ID: 7, Size: 3*pager.PageSize - 100}
	want := map[pager.Segment][]byte{heir: append(page('b'), page(0)...), private: append(make([]byte, 2*pager.PageSize), page('c')...)}
	for _, when := range []string{"before", "after", "again"} {
		t.Run(when, func(t *testing.T) {
			s, at := newStore(t, mib), Places{IPC: newIPC(t)}
			if when != "after" {
				require.NoError(t, s.Place(at))
			}
			src := feed(t, s)
			require.NoError(t, src.Pages(run(ended.Space(), 0, 1), 1, page('a')))
			require.NoError(t, src.Pages(run(heir.Space(), 0, 1), 2, page('b')))
			require.NoError(t, src.Pages(run(private.Space(), 0x2000, 1), 3, page('c')))
			require.NoError(t, src.Ended(ended.Space()))
			sum := newTotal().page(heir.Space(), 0, page('b')).page(private.Space(), 0x2000, page('c')).Sum
			require.NoError(t, src.Sum(sum))
			require.NoError(t, src.end())
			o, m := sealed(t, s, sum), s.Shared()
			if when == "again" { // as after an agent restart
				require.NoError(t, m.Close())
				var err error
				m, err = o.Shared(at)
				require.NoError(t, err)
			}
			require.NoError(t, m.PlaceSegments(at.IPC))
			require.NoError(t, m.Close())
			require.Equal(t, want, segmentsIn(t, at.IPC))
		})
	}
}
