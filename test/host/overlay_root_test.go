//go:build root

package host

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/lab"
)

// Nothing that pods say can be read between the hosts; a pod moves with its connection, which goes on while no agent lives and while
// keys are changed.
func TestPacketsOfPodsAreEncrypted(t *testing.T) {
	m := overlaid(t, tunnelName, state.WireGuard)
	heard := m.overhear(t, "fra")
	pod, counter := m.redis(t, "ams", 1<<16)
	readClosed := m.closedReply(t, pod)
	six := m.overIPv6(t, pod)
	_, err := m.migrate(t.Context(), t, "ams", pod.Name, "fra")
	require.NoError(t, err)
	m.requireCounting(t, counter)

	for _, s := range m.Sites() {
		require.NoError(t, m.KeepAgent(t.Context(), s.Name, false))
		m.kill(t, s.Name)
	}
	m.requireCounting(t, counter)
	readClosed()
	m.requireCounting(t, counter)
	for _, s := range m.Sites() {
		require.NoError(t, m.KeepAgent(t.Context(), s.Name, true))
	}
	m.awaitWhole(t)

	require.NoError(t, m.clients["ams"].RotateKeys(t.Context()))
	m.requireUnharmed(t, counter)
	m.requireUnharmed(t, six)
	heard.requireSecret()
}

// Where hosts share an Ethernet a pod moves there and back with its connections, and no overlay is between them.
func TestPodMovesBetweenHostsOfOneEthernet(t *testing.T) {
	m := overlaid(t, routedName, state.Routed)
	pod, counter := m.redis(t, "ams", 1<<16)
	six := m.overIPv6(t, pod)
	for _, to := range []string{"fra", "ams"} {
		_, err := m.migrate(t.Context(), t, "ams", pod.Name, to)
		require.NoError(t, err)
		m.requireCounting(t, counter)
		m.requireCounting(t, six)
	}
	m.requireUnharmed(t, counter)
	m.requireUnharmed(t, six)
	require.Empty(t, m.inSite(t, "fra", "ip link show type vxlan"))
}

// overlaid starts a lab of two sites with another overlay than the usual.
func overlaid(t *testing.T, name string, overlay state.Backend) *mesh {
	t.Helper()
	return twoSites(t, lab.Options{Name: name, Overlay: overlay})
}

// twoSites starts a dual-stack lab for one test.
func twoSites(t *testing.T, o lab.Options) *mesh {
	t.Helper()
	o.Sites = 2
	return ownLab(t, o)
}

// ownLab starts a lab that only this test uses.
func ownLab(t *testing.T, o lab.Options) *mesh {
	t.Helper()
	t.Parallel()
	return loneLab(t, o)
}

// loneLab is ownLab for a test that runs alone, because other labs would add their load to a pause that it judges.
func loneLab(t *testing.T, o lab.Options) *mesh {
	t.Helper()
	o.Executable, o.Conditions, o.PodCIDR6 = executable, cmp.Or(o.Conditions, normal), podCIDR6
	l, err := lab.Up(t.Context(), o, func(string) {})
	require.NoError(t, err)
	m := &mesh{Lab: l}
	if o.Strict {
		m.server = l.Sites()[len(l.Sites())-1].Name
	}
	t.Cleanup(func() {
		if t.Failed() {
			m.keepLogs()
		}
		require.NoError(t, m.end())
	})
	m.connect(t)
	require.NoError(t, m.load(t.Context(), "ams", "redis", images["redis"]))
	return m
}

// wire is what somebody hears who listens between the hosts.
type wire struct {
	t    *testing.T
	file *os.File
	done chan struct{}

	ports map[uint16]int // packets between nodes, by UDP port of their destination
	plain [][]byte       // that anybody can read
}

// overhear listens at the network device of a site.
func (m *mesh) overhear(t *testing.T, site string) *wire {
	t.Helper()
	w := &wire{t: t, done: make(chan struct{}), ports: map[uint16]int{}}
	nodes := map[string]bool{"192.168.1.10": true} // behind any router
	for _, s := range m.Sites() {
		nodes[s.Address.String()] = true
	}
	require.NoError(t, m.InNetwork(site, func() error {
		device, err := net.InterfaceByName("wan0")
		if err != nil {
			return err
		}
		all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(all))
		if err != nil {
			return err
		}
		w.file = os.NewFile(uintptr(fd), "packets")
		return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: device.Index})
	}))
	t.Cleanup(func() { _ = w.file.Close() })
	go func() {
		defer close(w.done)
		buf := make([]byte, 1<<16)
		for {
			n, err := w.file.Read(buf)
			if err != nil {
				return
			}
			if p := buf[:n]; n > 28 && p[0] == 0x45 && nodes[net.IP(p[12:16]).String()] && nodes[net.IP(p[16:20]).String()] {
				w.note(p)
			}
		}
	}()
	return w
}

// command begins what a client says to Redis, and nothing else that is long enough not to be among megabytes of random bytes.
var command = []byte("$4\r\nincr\r\n")

func (w *wire) note(p []byte) {
	port := binary.BigEndian.Uint16(p[22:])
	if p[9] == unix.IPPROTO_UDP {
		w.ports[port]++
	}
	if p[9] == unix.IPPROTO_UDP && port == 4789 || bytes.Contains(bytes.ToLower(p), command) {
		w.plain = append(w.plain, bytes.Clone(p))
	}
}

// requireSecret ends the listening.
func (w *wire) requireSecret() {
	w.t.Helper()
	require.NoError(w.t, w.file.Close())
	<-w.done
	require.Empty(w.t, w.plain)
	require.Positive(w.t, w.ports[51820], "%v", w.ports)
	require.Positive(w.t, w.ports[51821], "with the new keys: %v", w.ports)
}
