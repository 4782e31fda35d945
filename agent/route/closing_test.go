//go:build root

package route

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// fileServer is pod 5. It writes a file to each client and closes the connection, long before the client has read it.
type fileServer struct {
	*world
	ams, fra, nyc *site
	at            *site
	inside        *place
	listener      net.Listener
	client        *place // outside the mesh
	file          []byte
	epoch         uint64
}

const filePort, fileHostPort = 80, 8080

func newFileServer(t *testing.T, ethernet bool) *fileServer {
	t.Helper()
	w := newWorldOn(t, ethernet, "ams", "fra", "nyc")
	s := &fileServer{world: w, ams: w.sites[0], fra: w.sites[1], nyc: w.sites[2], file: make([]byte, 200_000), epoch: 1}
	_, _ = rand.NewChaCha8([32]byte{}).Read(s.file)
	s.client = w.attach("client", 250)
	w.wan.route(testCIDR.String(), s.ams.cfg.Underlay.String())
	w.wan.route(testCIDR6.String(), wanAddr6(1, 1).String())
	s.runAt(s.ams, s.ams.pod(5, false))
	return s
}

func (s *fileServer) runAt(owner *site, inside *place) {
	s.at, s.inside = owner, inside
	inside.inside(func() (err error) { s.listener, err = net.Listen("tcp", ":80"); return err })
	s.t.Cleanup(func() { _ = s.listener.Close() })
	s.announce()
}

func (s *fileServer) announce() {
	d := s.desired(map[int]string{5: s.at.name, 6: "ams", 7: "fra"})
	for i, p := range d.Pods {
		if p.UID == uidOf(5) {
			d.Pods[i].HostPorts = []HostPort{{Port: fileHostPort, To: filePort, Protocol: unix.IPPROTO_TCP}}
		}
	}
	for _, site := range s.sites {
		site.set(d)
	}
}

// connect returns both ends of a new connection. The client has a small window, and uses localPort unless that is 0.
func (s *fileServer) connect(from *place, to netip.Addr, port uint16, localPort int) (client, server net.Conn) {
	s.t.Helper()
	dialer := net.Dialer{Timeout: time.Minute, LocalAddr: &net.TCPAddr{Port: localPort}, Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 16384) })
	}}
	from.inside(func() (err error) {
		client, err = dialer.Dial("tcp", netip.AddrPortFrom(to, port).String())
		return err
	})
	server, err := s.listener.Accept()
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = client.Close(); _ = server.Close() })
	require.NoError(s.t, client.SetDeadline(time.Now().Add(time.Minute)))
	return client, server
}

func (s *fileServer) send(server net.Conn) {
	s.t.Helper()
	require.NoError(s.t, server.(*net.TCPConn).SetWriteBuffer(1<<20))
	_, err := server.Write(s.file)
	require.NoError(s.t, errors.Join(err, server.Close()))
}

func (s *fileServer) download(from *place, to netip.Addr, port uint16) net.Conn {
	s.t.Helper()
	client, server := s.connect(from, to, port, 0)
	s.send(server)
	return client
}

func (s *fileServer) finish(downloads ...net.Conn) {
	s.t.Helper()
	for _, c := range downloads {
		got, err := io.ReadAll(c)
		require.NoError(s.t, err, "from %v to %v", c.LocalAddr(), c.RemoteAddr())
		require.True(s.t, bytes.Equal(s.file, got), "got %d bytes", len(got))
		require.NoError(s.t, c.Close())
	}
}

// freeze does the steps of a move that come before the release.
func (s *fileServer) freeze(to *site) (*Cutover, *place, Handover) {
	s.t.Helper()
	next, cut := to.pod(5, true), s.at.cutover(5, to)
	require.NoError(s.t, errors.Join(cut.Divert(), cut.ShutEgress()))
	h, err := s.at.r.KeepClosing(uidOf(5), s.epoch+1)
	require.NoError(s.t, err)
	image, err := json.Marshal(h.Detours)
	require.NoError(s.t, err)
	detours, err := ReadDetours(bytes.NewReader(image))
	require.NoError(s.t, err)
	require.NoError(s.t, to.r.AddDetours(uidOf(5), detours))
	return cut, next, h
}

// move returns the number of connections that stay behind.
func (s *fileServer) move(to *site) int {
	s.t.Helper()
	_, next, h := s.freeze(to)
	from := s.at
	require.NoError(s.t, errors.Join(to.r.Release(uidOf(5)), s.listener.Close()))
	s.runAt(to, next)
	from.remove(5)
	s.epoch++
	return h.Kept
}

func (s *site) tend(v Verdict) []Remnant {
	s.t.Helper()
	all, err := s.r.TendRemnants(s.t.Context(), func(string, uint64) Verdict { return v })
	require.NoError(s.t, err)
	return all
}

// awaitNoRemnant waits until a site has no remnant, and checks that none has left a trace.
func (s *site) awaitNoRemnant() {
	s.t.Helper()
	for end := time.Now().Add(time.Minute); len(s.tend(RemnantSends)) > 0; pause(5 * time.Millisecond) {
		require.True(s.t, time.Now().Before(end), "a remnant stays at %s", s.name)
	}
	require.NotContains(s.t, s.dump(), vethPrefix+"r")
	names, err := os.ReadDir(s.cfg.NamesDir)
	require.NoError(s.t, err)
	for _, name := range names {
		require.NotContains(s.t, name.Name(), "remnant")
	}
	require.False(s.t, s.hasIngressQdisc(Device))
}

func (s *site) hasIngressQdisc(device string) bool {
	link, err := s.nl.LinkByName(device)
	require.NoError(s.t, err)
	qdiscs, err := s.nl.QdiscList(link)
	require.NoError(s.t, err)
	for _, q := range qdiscs {
		if _, ok := q.(*netlink.Ingress); ok {
			return true
		}
	}
	return false
}

func (p *place) filter() *nftables.Conn {
	conn, err := nftables.New(nftables.WithNetNSFd(int(p.ns)))
	require.NoError(p.t, err)
	return conn
}

func (p *place) tables() []*nftables.Table {
	tables, err := p.filter().ListTables()
	require.NoError(p.t, err)
	return tables
}

func TestClosedConnectionsFinishOverSeveralMoves(t *testing.T) {
	for name, ethernet := range map[string]bool{"vxlan": false, "routed": true} {
		t.Run(name, func(t *testing.T) {
			s := newFileServer(t, ethernet)
			clients := []*place{s.client, s.ams.place, s.fra.place, s.nyc.place, s.ams.pod(6, false), s.fra.pod(7, false)}
			fromEverywhere := func() (all []net.Conn) {
				for _, from := range clients {
					all = append(all, s.download(from, podAddr(5), filePort), s.download(from, podAddr6(5), filePort))
				}
				for i, node := range s.sites {
					all = append(all, s.download(s.client, node.cfg.Underlay, fileHostPort), s.download(s.client, wanAddr6(i+1, 1), fileHostPort))
				}
				return all
			}
			first, second, third := fromEverywhere(), fromEverywhere(), fromEverywhere()
			require.Equal(t, 3*len(first), s.move(s.fra))
			s.finish(first...)

			fromFra := fromEverywhere()
			require.Equal(t, len(fromFra), s.move(s.nyc))
			for _, site := range s.sites {
				require.NoError(t, site.r.Close())
				site.open()
			}
			s.announce()
			s.finish(second...)

			require.Zero(t, s.move(s.ams))
			s.finish(append(third, fromFra...)...)
			s.ams.awaitNoRemnant()
			s.fra.awaitNoRemnant()
			require.Zero(t, s.looped())
		})
	}
}

func TestARemnantIsSilentOnConnectionsThatHaveMoved(t *testing.T) {
	s := newFileServer(t, false)
	download := s.download(s.client, podAddr(5), filePort)
	moved, server := s.connect(s.client, podAddr(5), filePort, 0)
	require.Equal(t, 1, s.move(s.fra))
	require.NoError(t, errors.Join(server.(*net.TCPConn).SetLinger(0), server.Close())) // as when its process is killed
	s.finish(download)
	s.ams.awaitNoRemnant()
	require.NoError(t, moved.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	_, err := moved.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}

func TestOrphansSendBeforeThePodIsRemovedAndAfterARollback(t *testing.T) {
	s := newFileServer(t, false)
	early, late := s.download(s.client, podAddr(5), filePort), s.download(s.client, podAddr6(5), filePort)
	open, server := s.connect(s.client, podAddr(5), filePort, 0)
	s.freeze(s.fra)
	require.NoError(t, s.fra.r.Release(uidOf(5)))
	for _, site := range s.sites { // as when the hosts' firewalls are reloaded
		rules := site.filter()
		rules.FlushRuleset()
		require.NoError(t, rules.Flush())
	}
	s.finish(early)

	require.NoError(t, s.ams.r.Close())
	s.ams.open()
	s.announce()
	cut := s.ams.cutover(5, s.fra)
	require.NoError(t, errors.Join(cut.OpenEgress(), cut.Undivert()))
	s.fra.remove(5)
	s.send(server)
	s.finish(late, open)
	s.ams.awaitNoRemnant()
	require.Empty(t, s.inside.tables())
	require.NoError(t, cut.ShutEgress())
	_, err := s.inside.nl.RouteGet(ipOf(underlayOf(250)))
	require.Error(t, err, "no route bypasses the blackhole")
}

func TestADetourEndsWithItsConnection(t *testing.T) {
	s := newFileServer(t, false)
	const port = 20000
	aborted, server := s.connect(s.client, podAddr(5), filePort, port)
	s.send(server)
	idle, server := s.connect(s.client, podAddr6(5), filePort, 0)
	require.NoError(t, server.Close())
	require.Equal(t, 2, s.move(s.fra))

	require.NoError(t, aborted.Close())
	again, server := s.connect(s.client, podAddr(5), filePort, port)
	s.send(server)
	s.finish(again)

	remnant := s.ams.r.allRemnants()[0]
	require.NoError(t, remnant.eachBypass(remnant.pod.RouteDel)) // so that it sends no reset itself
	require.Empty(t, s.ams.tend(RemnantEnds))
	require.Eventually(t, func() bool { _, err := idle.Write([]byte{0}); return errors.Is(err, unix.EPIPE) }, time.Minute, time.Millisecond,
		"the pod resets a connection whose remnant is gone")
	require.Zero(t, s.looped())
}

func TestRemnantsAndDetoursExpire(t *testing.T) {
	s := newFileServer(t, false)
	download := s.download(s.client, podAddr(5), filePort)
	s.move(s.fra)
	left := s.ams.tend(RemnantSends)
	require.Len(t, left, 1)
	require.Equal(t, download.LocalAddr().String(), left[0].Orphans[0].Peer.String())

	for at, sets := range map[*place]flowSets{openPlace(t, s.ams.r.allRemnants()[0].path): newFlowSets(remnantTables()[0], nil), s.inside: detourSets()} {
		rules := at.filter()
		kept, err := sets.read(rules)
		require.NoError(t, err)
		require.InDelta(t, RemnantLife, kept[left[0].Orphans[0].Connection].Expires, float64(time.Minute))
		rules.FlushSet(sets[0].Set) // what the kernel does after RemnantLife
		require.NoError(t, rules.Flush())
	}
	require.NoError(t, s.fra.r.Close())
	s.fra.open()
	s.announce()
	s.ams.awaitNoRemnant()
	s.fra.awaitNoRemnant()
	require.Empty(t, s.inside.tables())
	require.False(t, s.fra.hasIngressQdisc(vethName(uidOf(5))))
	_, err := io.ReadAll(download)
	require.ErrorIs(t, err, unix.ECONNRESET)
}

func TestARemnantWithholdsOutputUntilItMaySend(t *testing.T) {
	s := newFileServer(t, false)
	client, server := s.connect(s.client, podAddr(5), filePort, 0)
	require.NoError(t, s.ams.r.Withhold(uidOf(5)))
	s.send(server)
	require.Equal(t, 1, s.move(s.fra))
	require.Len(t, s.ams.tend(RemnantWaits), 1)
	require.NoError(t, client.SetReadDeadline(time.Now().Add(300*time.Millisecond)))
	_, err := client.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.NoError(t, client.SetReadDeadline(time.Now().Add(time.Minute)))
	s.ams.tend(RemnantSends)
	s.finish(client)
}

func TestHundredsOfConnectionsStayBehind(t *testing.T) {
	s := newFileServer(t, false)
	s.file = s.file[:100] // the clients have it all, and the orphans are in FIN_WAIT2
	var all []net.Conn
	for i := range 600 { // more than one message holds
		all = append(all, s.download(s.client, podAddrs(5)[min(i%10, 1)], filePort))
	}
	require.Equal(t, len(all), s.move(s.fra))
	s.move(s.nyc)
	_, earlier, err := s.nyc.r.Orphans(uidOf(5))
	require.NoError(t, err)
	require.Equal(t, len(all), earlier)
	s.finish(all...)
	s.ams.awaitNoRemnant()
	require.Zero(t, s.inside.counter("Tcp OutRsts"))
}

func TestTheSYNOfAClosedConnectionIsNotDeliveredAgain(t *testing.T) {
	s := newFileServer(t, false)
	cut := s.ams.cutover(5, s.fra)
	cut.WillKeepClosing()
	s.download(s.client, podAddr(5), filePort)
	left, err := cut.FinishHandshakes(t.Context(), time.Minute)
	require.NoError(t, err)
	require.Zero(t, left, "it does not wait for a connection that will stay")
	require.NoError(t, nft.Remove(int(s.inside.ns), deferTable)) // the moment when SYNs are copied but not yet dropped
	s.download(s.client, podAddr(5), filePort)
	s.download(s.client, podAddr6(5), filePort)
	open, _ := s.connect(s.client, podAddr(5), filePort, 0)
	s.freeze(s.fra)
	syns, err := s.ams.r.Unread(uidOf(5), nil)
	require.NoError(t, err)
	require.Len(t, syns, 1)
	require.Equal(t, open.LocalAddr().String(), synConnection(syns[0]).Peer.String())
}
