//go:build root

package host

import (
	"bufio"
	"fmt"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/isolation"
	"github.com/drover-mesh/drover/test/lab"
)

const sharedFill = 8 << 20

// kinds are the kinds of memory that processes can share, as memtouch has them, and private huge pages.
var kinds = []string{"anonymous", "anonymous-huge", "huge", "memfd", "sysv", "/dev/shm/file"}

// inIPC runs the command behind it in the IPC namespace of a site's only pod.
const inIPC = "nsenter --ipc=$(echo /run/drover/pods/*/_ns/ipc) "

// A pod has memory of each kind that processes can share, and writes it all the while, one kind by hundreds of threads. It crosses while the pod runs, and no page of it
// is lost, on later moves neither, nor when the target's agent is killed as it restores.
func TestSharedMemoryMoves(t *testing.T) {
	t.Parallel()
	isolation.HugePages(t, 3*2*sharedFill/isolation.HugePage) // for two kinds at three sites
	m := take(t)
	var flags []string
	for _, kind := range kinds {
		flags = append(flags, "-rate=100, -pattern=sparse, -in="+kind) // however slow a round is, less than one kind's size changes
	}
	flags[0] += ", -threads=200"
	pod := m.memtouch(t, sharedFill, flags...)
	var all []*bufio.ReadWriter
	for i := range kinds {
		all = append(all, m.dialMemtouch(t, pod, 7001+i))
	}
	verify := func() {
		t.Helper()
		for i, kind := range kinds {
			requirePages(t, all[i], sharedFill>>12, kind)
		}
	}
	verify()
	for _, c := range []struct{ to, mode string }{{"fra", "pre-copy"}, {"ams", "hybrid"}} {
		to := c.to
		report, err := m.clients["nyc"].Migrate(t.Context(), pod.Name, to, api.MoveOptions{Mode: c.mode}, &watcher{t: t})
		require.NoError(t, err)
		verify()
		require.Equal(t, to, m.awaitSettled(t, pod.Name).Node)
		t.Logf("to %s: downtime %.0f ms, %d bytes sent, %d under the freeze", to, report.DowntimeMS, report.BytesSent, report.FrozenBytes)
		require.Less(t, report.FrozenBytes, int64(sharedFill), "it crosses before")
		require.Equal(t, "1600", m.inSite(t, to, inIPC+`awk 'NR > 1 { print $3 }' /proc/sysvipc/shm`), "the segment ends with its last detach")
		require.Equal(t, "1", m.inSite(t, to, inIPC+"cat /proc/sys/kernel/shm_rmid_forced"))
	}
	// The next agent restores it once more, and must not stumble over what the first restore has made.
	m.inSite(t, "ams", inIPC+"ipcmk --semaphore 1 --queue")
	met := m.meet(t, "fra", "target.gate", func() { m.awaitActivated(t); m.kill(t, "fra") })
	_, err := m.migrate(t.Context(), t, "ams", pod.Name, "fra")
	require.NoError(t, err)
	require.True(t, met())
	require.Equal(t, "fra", m.awaitSettled(t, pod.Name).Node)
	verify()
}

func (m *mesh) dialMemtouch(t *testing.T, pod api.Pod, port int) *bufio.ReadWriter {
	t.Helper()
	var conn net.Conn
	eventually(t, "it answers", func() (err error) {
		conn, err = m.Dialer(lab.ClientSite)(t.Context(), "tcp", net.JoinHostPort(pod.Address, fmt.Sprint(port)))
		return err
	})
	t.Cleanup(func() { _ = conn.Close() })
	return bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
}

// requirePages has a memtouch compare all of its pages.
func requirePages(t *testing.T, memtouch *bufio.ReadWriter, pages int, what string) {
	t.Helper()
	_, err := memtouch.WriteString("verify\n")
	require.NoError(t, err, what)
	require.NoError(t, memtouch.Flush(), what)
	answer, err := memtouch.ReadString('\n')
	require.NoError(t, err, what)
	require.Equal(t, fmt.Sprintln(pages, 0), answer, what)
}
