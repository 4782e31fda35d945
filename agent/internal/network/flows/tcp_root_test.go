//go:build root

package flows

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

const viaService = clusterIP + ":80"

// tcpClient is the pod "client", which moves from ams to fra. The server stays on ams. All its connections have one source port.
type tcpClient struct {
	*hosts
	pod      *hostPod
	ams, fra *Carrier
	plan     migrate.Plan
	dir      string
	direct   string // the server's own address
	open     []net.Conn
}

func newTCPClient(t *testing.T) *tcpClient {
	h := newHosts(t, false)
	p, server := h.pods["client"], h.pods["server"]
	server.netns.echo()
	p.netns.run("echo 0 >/proc/sys/net/ipv4/tcp_timestamps") // restore does not copy them
	for _, n := range h.nodes {
		n.run("nft add rule ip services in ip daddr %s tcp dport 80 dnat to %s", clusterIP, server.Addr)
	}
	return &tcpClient{
		hosts: h, pod: p, ams: h.nodes["ams"].conns, fra: h.nodes["fra"].conns, dir: t.TempDir(), direct: server.Addr.String() + ":80",
		plan: migrate.Plan{Pod: p.Pod, Source: "ams", Target: "fra", Preserves: preserve.Set{preserve.RemappedPorts}},
	}
}

// dial sets pairs of TCP options and values, and connects.
func (c *tcpClient) dial(address string, timeout time.Duration, options ...int) (conn net.Conn, err error) {
	d := net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{Port: 5000}, Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failed := raw.Control(func(fd uintptr) {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
			for pair := range slices.Chunk(options, 2) {
				err = errors.Join(err, unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, pair[0], pair[1]))
			}
		})
		return errors.Join(failed, err)
	}}
	c.pod.netns.inside(func() error { conn, err = d.Dial("tcp4", address); return nil })
	if err == nil {
		c.t.Cleanup(func() { conn.Close() })
	}
	return conn, err
}

// connect opens a connection, and uses all that are open.
func (c *tcpClient) connect(address string) {
	c.t.Helper()
	conn, err := c.dial(address, 10*time.Second)
	require.NoError(c.t, err)
	c.open = append(c.open, conn)
	c.talk()
}

func (c *tcpClient) talk() {
	c.t.Helper()
	for _, conn := range c.open {
		require.NoError(c.t, conn.SetDeadline(time.Now().Add(10*time.Second)))
		_, err := conn.Write([]byte("x"))
		require.NoError(c.t, err)
		_, err = conn.Read(make([]byte, 1))
		require.NoError(c.t, err)
	}
}

// abort ends the only connection, and frees its port at once.
func (c *tcpClient) abort() {
	require.NoError(c.t, errors.Join(c.open[0].(*net.TCPConn).SetLinger(0), c.open[0].Close()))
	c.open = nil
}

func (c *tcpClient) control(conn net.Conn, f func(fd int)) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	require.NoError(c.t, err)
	require.NoError(c.t, raw.Control(func(fd uintptr) { f(int(fd)) }))
}

// activate takes the steps of a move up to the change of routes, which can precede the restore.
func (c *tcpClient) activate() {
	c.prepare(c.pod, "fra", false)
	cutover, err := c.nodes["ams"].router.Cutover(c.pod.UID, "fra")
	require.NoError(c.t, err)
	for _, conn := range c.open { // nothing holds packets, so the server must have nothing to retransmit
		c.control(conn, func(fd int) { require.NoError(c.t, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1)) })
	}
	require.NoError(c.t, errors.Join(cutover.Divert(), cutover.ShutEgress()))
	_, err = c.ams.Save(c.t.Context(), c.plan, c.dir)
	require.NoError(c.t, err)
	require.NoError(c.t, c.fra.ImageArrived(c.plan, imageName, filepath.Join(c.dir, imageName)))
	c.pod.Node = "fra"
	c.set()
}

// restore copies the open connections to fra.
func (c *tcpClient) restore() {
	const receiveQueue, sendQueue = 1, 2
	t := c.t
	require.NoError(t, c.fra.Load(c.pod.Pod, c.dir))
	for i, frozen := range c.open {
		options := []int{unix.TCP_REPAIR, 1}
		c.control(frozen, func(fd int) {
			require.NoError(t, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, 1))
			for _, queue := range []int{sendQueue, receiveQueue} {
				require.NoError(t, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR_QUEUE, queue))
				sequence, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUEUE_SEQ)
				require.NoError(t, err)
				options = append(options, unix.TCP_REPAIR_QUEUE, queue, unix.TCP_QUEUE_SEQ, sequence)
			}
		})
		next := uint32(options[len(options)-1])
		window, err := binary.Append(nil, binary.NativeEndian, []uint32{next, 1000, 1000, 1000, next}) // struct tcp_repair_window
		require.NoError(t, err)
		c.open[i], err = c.dial(frozen.RemoteAddr().String(), 10*time.Second, options...)
		require.NoError(t, err)
		c.control(c.open[i], func(fd int) { // without a window probe, which would create an entry
			require.NoError(t, unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR_WINDOW, string(window)))
			require.NoError(t, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_OFF_NO_WP))
		})
	}
}

// finish cleans up at both ends.
func (c *tcpClient) finish() {
	ctx := c.t.Context()
	require.NoError(c.t, errors.Join(c.nodes["ams"].router.RemovePod(ctx, c.pod.UID), c.ams.Forget(ctx, c.pod.Pod), c.fra.Arrived(c.pod.Pod)))
}

func (c *tcpClient) migrate() { c.activate(); c.restore(); c.finish() }

// translated returns the client's entries with NAT on a node.
func (c *tcpClient) translated(on *Carrier) []conntrack.Flow {
	all, err := on.Table.Of(c.pod.Addr)
	require.NoError(c.t, err)
	return slices.DeleteFunc(all, func(f conntrack.Flow) bool { return !f.NAT() })
}

// clean runs the Cleaner of ams, in a state in which the client is not there.
func (c *tcpClient) clean() {
	_, err := c.ams.State.Propose(c.t.Context(), state.DeletePod{Name: "client", UID: "client"})
	require.NoError(c.t, errors.Join(err, c.ams.Cleaner(nil).Sync(c.t.Context())))
}

func TestNATIsInPlaceBeforeTheRestore(t *testing.T) {
	c := newTCPClient(t)
	server := c.pods["server"]
	c.move(server, "nyc", true, func() {})
	c.pod.ask(viaService, server.socket, c.pod.address())
	c.activate()
	server.send(c.pod.address())
	c.pod.expect(viaService)
}

func TestARemappedPortMovesWithThePod(t *testing.T) {
	for second, name := range []string{"through a Service", "direct"} {
		t.Run(name, func(t *testing.T) {
			c := newTCPClient(t)
			ways := []string{viaService, c.direct}
			c.connect(ways[1-second])
			c.connect(ways[second])
			require.True(t, slices.ContainsFunc(c.translated(c.ams), conntrack.Flow.SNAT))
			c.migrate()
			c.talk()
		})
	}
}

// Until ams has cleaned up, the reply passes both nodes' NAT, and fra takes it for one of the closed connection. The pod's reset
// would be translated twice too, and hit the open one.
func TestAClosedConnectionDoesNotResetItsRemappedSuccessor(t *testing.T) {
	c := newTCPClient(t)
	c.connect(viaService)
	c.abort()
	closed := c.translated(c.ams)[0]
	closed.State, closed.Timeout = conntrack.FinWait, 600
	require.NoError(t, c.ams.Table.Put(closed))
	c.connect(c.direct)
	c.activate()
	c.restore()
	require.NoError(t, c.open[0].(*net.TCPConn).CloseWrite())
	c.pod.netns.run("timeout 10 sh -c 'until nstat -as TcpOutRsts | grep -q Rsts; do :; done'") // the pod has sent that reset
	c.finish()
	require.NoError(t, c.open[0].SetDeadline(time.Now().Add(30*time.Second)))
	_, err := c.open[0].Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}

func TestAnOlderTargetGetsOnlyWhatItAccepts(t *testing.T) {
	c := newTCPClient(t)
	c.connect(c.direct)
	c.connect(viaService)
	uses, err := c.ams.Uses(c.pod.Pod)
	require.NoError(t, err)
	require.Len(t, preserve.Losses(uses, preserve.End{Node: "fra"}), 1)
	c.plan.Preserves = nil
	images, err := c.ams.Save(t.Context(), c.plan, c.dir)
	require.NoError(t, err)
	require.Empty(t, images)
}

func TestAnIdleDirectConnectionKeepsItsPorts(t *testing.T) {
	c := newTCPClient(t)
	c.connect(c.direct)
	c.migrate()
	c.connect(viaService)
}

func TestAnEntryMovesWhileItsSocketIsOpen(t *testing.T) {
	c := newTCPClient(t)
	c.connect(viaService)
	f := c.translated(c.ams)[0]
	f.State = conntrack.TimeWait
	require.NoError(t, c.ams.Table.Put(f))
	c.nodes["fra"].run("nft flush table ip services")
	c.migrate()
	c.talk()
}

func TestAMirrorGivesWayToANewConnection(t *testing.T) {
	c := newTCPClient(t)
	c.connect(viaService)
	c.migrate()
	c.talk()
	c.abort()
	c.connect(c.direct)
}

func TestAClosedConnectionFreesItsPortFromTheAnchor(t *testing.T) {
	c := newTCPClient(t)
	c.wan.echo()
	c.connect(public + ":80")
	c.activate()
	remnant, err := c.nodes["ams"].router.Cutover(c.pod.UID, "")
	require.NoError(t, err)
	require.NoError(t, remnant.OpenEgress())
	c.abort() // fra does not see it end
	c.restore()
	c.finish()
	c.connect(public + ":80")
}

func TestTheServersNodeChangesNoPort(t *testing.T) {
	c := newTCPClient(t)
	c.connect(viaService)
	c.abort()
	finished := c.translated(c.ams)[0]
	finished.Timeout = 600
	require.NoError(t, c.ams.Table.Put(finished))
	c.activate()
	_, err := c.dial(viaService, 300*time.Millisecond)
	require.True(t, os.IsTimeout(err), "the SYN waits for the old entry to go; ams has %+v", c.translated(c.ams))
	c.clean()
	c.connect(viaService)
	require.Empty(t, c.translated(c.ams))
}

type withRemnant struct {
	router
	route.Connection
}

func (r withRemnant) Remnants(context.Context, cluster.State) ([]route.Remnant, error) {
	return []route.Remnant{{UID: "client", Orphans: []route.Orphan{{Connection: r.Connection}}}}, nil
}

func TestTheEntriesOfARemnantEndWithIt(t *testing.T) {
	c := newTCPClient(t)
	c.connect(viaService)
	without := c.ams.Router
	c.ams.Router = withRemnant{without, route.Connection{Peer: c.translated(c.ams)[0].Orig.Dst, Port: 5000}}
	c.migrate()
	c.clean()
	require.Len(t, c.translated(c.ams), 1)
	c.ams.Router = without
	c.clean()
	require.Empty(t, c.translated(c.ams))
}

// A diverted reply is translated already, and makes an entry on the target. If no image replaces that entry, as after this rollback,
// it would keep the next connection from its port away from the Service.
func TestADivertedReplyLeavesNothingForTheNextConnection(t *testing.T) {
	c := newTCPClient(t)
	c.connect(viaService)
	before := *c.pod
	c.prepare(c.pod, "fra", true)
	cutover, err := c.nodes["ams"].router.Cutover(c.pod.UID, "fra")
	require.NoError(t, err)
	require.NoError(t, cutover.Divert())
	_, err = c.open[0].Write([]byte("x"))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		all, err := c.fra.Table.Of(c.pod.Addr)
		return err == nil && len(all) > 0
	}, 10*time.Second, time.Millisecond)
	c.abort()
	require.NoError(t, errors.Join(c.nodes["fra"].router.RemovePod(t.Context(), c.pod.UID), c.fra.Forget(t.Context(), c.pod.Pod)))
	*c.pod = before

	require.NoError(t, c.fra.Expect(c.pod.Pod))
	c.migrate()
	c.connect(viaService)
}
