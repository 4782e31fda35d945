//go:build root

package bgp

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/bird"
	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) { isolation.Main(m, "bgp", nil) }

// The hosts of a site, as the last part of their addresses.
const ams, fra, router = 1, 2, 9

const meshASN, routerASN, password = 4200000001, 64500, "open sesame"

// A site is an Ethernet between BIRD and the test's own namespace, which has the addresses of both nodes.
type site struct {
	*bird.Router
	t    *testing.T
	id   int
	asn  uint32 // the router's
	mesh *agenttest.Instant
	pod  state.Pod
}

func (s *site) v4(host int) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("10.1.%d.%d", s.id, host))
}
func (s *site) v6(host int) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("fd01:%d::%d", s.id, host))
}

// newSite starts BIRD, with options for each session. It offers the nodes a route to 198.51.100.1. Each test needs its own id.
func newSite(t *testing.T, id int, asn uint32, options string) *site {
	s, name := &site{t: t, id: id, asn: asn}, fmt.Sprint("site", id)
	s.mesh, s.pod = agenttest.DualStack(t)
	ip := func(format string, args ...any) {
		agenttest.Run(t, "ip", strings.Fields(fmt.Sprintf(format, args...))...)
	}
	ip("netns add %s", name)
	ip("link add %s up type veth peer eth0 netns %[1]s", name)
	t.Cleanup(func() { ip("link del %s", name); ip("netns del %s", name) })
	ip("-n %s link set eth0 up", name)
	ip("-n %s address add %s/24 dev eth0", name, s.v4(router))
	ip("-n %s address add %s/64 dev eth0 nodad", name, s.v6(router))
	protocols := "protocol bfd {}\nprotocol static { ipv4; route 198.51.100.1/32 blackhole; }\n"
	for _, node := range []int{ams, fra} {
		ip("address add %s/24 dev %s", s.v4(node), name)
		ip("address add %s/64 dev %s nodad", s.v6(node), name)
		for family, addr := range map[string]netip.Addr{"ipv4": s.v4(node), "ipv6": s.v6(node)} {
			protocols += fmt.Sprintf("protocol bgp { local as %d; neighbor %s as %d; direct; passive; %s %s { import all; export where source = RTS_STATIC; }; }\n",
				asn, addr, meshASN, options, family)
		}
	}
	var err error
	s.Router, err = bird.Start(t.Context(), t.TempDir(), protocols, func(argv ...string) *exec.Cmd {
		return exec.Command("ip", append([]string{"netns", "exec", name}, argv...)...)
	})
	require.NoError(t, err)
	t.Cleanup(func() { t.Log(s.Log()); assert.NoError(t, s.Close()) })
	return s
}

// speak runs a node's speaker. It has an IPv4 session, unless change says otherwise.
func (s *site) speak(node int, change ...func(*configs.BGP)) (speaker *Speaker, stop func()) {
	c := configs.Default().BGP
	c.ASN, c.Peers = meshASN, []configs.BGPPeer{{Address: s.v4(router), ASN: s.asn, LocalAddress: s.v4(node)}}
	for _, f := range change {
		f(&c)
	}
	var log bytes.Buffer
	speaker = New(Config{
		BGP: c, Node: map[int]string{ams: "ams", fra: "fra"}[node], RouterID: s.v4(node), State: s.mesh,
		Log: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { speaker.Run(ctx) })
	stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		s.t.Log(log.String())
		assert.NotContains(s.t, log.String(), password)
	})
	s.t.Cleanup(stop)
	return speaker, stop
}

func (s *site) await(check func(*assert.CollectT)) {
	s.t.Helper()
	require.EventuallyWithT(s.t, check, 40*time.Second, 20*time.Millisecond)
}

func (s *site) awaitRoutes(addr netip.Addr, want ...bird.Route) {
	s.t.Helper()
	s.await(func(t *assert.CollectT) {
		got, err := s.Routes(s.t.Context(), addr)
		require.NoError(t, err)
		assert.Equal(t, want, got)
	})
}

func (s *site) awaitSession(speaker *Speaker, ok func(api.BGPSession) bool) {
	s.t.Helper()
	s.await(func(t *assert.CollectT) {
		session := speaker.Sessions(s.t.Context())[0]
		assert.True(t, ok(session), "%+v", session)
	})
}

func (s *site) awaitLog(text string) {
	s.t.Helper()
	s.await(func(t *assert.CollectT) { assert.Contains(t, s.Log(), text) })
}

// lastRouteLost is what BIRD logs when an address has no route left.
const lastRouteLost = "removed [sole] "

func TestRouterFollowsAMove(t *testing.T) {
	t.Parallel()
	for i, asn := range []uint32{routerASN, meshASN} {
		t.Run(fmt.Sprint(asn), func(t *testing.T) {
			t.Parallel()
			s := newSite(t, 1+i, asn, "")
			for _, node := range []int{ams, fra} {
				s.speak(node, func(c *configs.BGP) {
					c.Peers = append(c.Peers, configs.BGPPeer{Address: s.v6(router), ASN: asn, LocalAddress: s.v6(node)})
					c.Communities = []configs.Community{"64512:7", "no-export", "4200000001:1:2"}
				})
			}
			awaitOwner := func(owner, other int) {
				s.awaitRoutes(s.pod.Addr, bird.Route{Via: s.v4(owner)}, bird.Route{Via: s.v4(other), Backup: true})
				s.awaitRoutes(s.pod.Addr6, bird.Route{Via: s.v6(owner)}, bird.Route{Via: s.v6(other), Backup: true})
			}
			s.awaitRoutes(s.pod.Addr, bird.Route{Via: s.v4(ams)})
			s.mesh.Commit(t, reserve)
			awaitOwner(ams, fra)
			s.mesh.Commit(t, activate)
			awaitOwner(fra, ams)
			assert.NotContains(t, s.Log(), lastRouteLost+s.pod.Addr.String())

			table, err := s.Ask(t.Context(), "show route all")
			require.NoError(t, err)
			assert.Contains(t, table, "(64512,7) (65535,65281)")
			assert.Contains(t, table, "(4200000001, 1, 2)")

			s.mesh.Commit(t, complete, remove)
			s.awaitRoutes(s.pod.Addr6)
			s.awaitLog(lastRouteLost + s.pod.Addr.String())
		})
	}
}

func TestRoutesOutliveTheAgent(t *testing.T) {
	t.Parallel()
	s := newSite(t, 3, routerASN, "")
	_, stop := s.speak(ams, func(c *configs.BGP) { c.Announce = append(c.Announce, configs.AnnouncePodCIDR) })
	s.speak(fra)
	s.awaitLog("added [best] 10.88.0.0/16")
	s.awaitRoutes(s.pod.Addr, bird.Route{Via: s.v4(ams)})
	stop()
	_, stop = s.speak(ams)
	s.awaitLog(lastRouteLost + "10.88.0.0/16") // the new agent did not repeat it
	assert.NotContains(t, s.Log(), lastRouteLost+s.pod.Addr.String())

	// A new owner wins over a lost node's route, although ties go to ams.
	stop()
	s.mesh.Commit(t, reserve, activate, complete)
	s.awaitRoutes(s.pod.Addr, bird.Route{Via: s.v4(fra)}, bird.Route{Via: s.v4(ams)})
}

func TestPasswordMayArriveLate(t *testing.T) {
	t.Parallel()
	s, file := newSite(t, 4, routerASN, fmt.Sprintf("password %q;", password)), filepath.Join(t.TempDir(), "password")
	speaker, _ := s.speak(ams, func(c *configs.BGP) { c.Peers[0].PasswordFile = file })
	s.awaitSession(speaker, func(b api.BGPSession) bool { return strings.Contains(b.Error, "no such file") })
	require.NoError(t, os.WriteFile(file, []byte(password+"\n"), 0o600))
	s.awaitRoutes(s.pod.Addr, bird.Route{Via: s.v4(ams)})
	s.awaitSession(speaker, func(b api.BGPSession) bool { return b.Established() && b.Routes == 1 && b.Error == "" })
}

func TestRoutesGoWithoutGracefulRestart(t *testing.T) {
	t.Parallel()
	s := newSite(t, 5, routerASN, "")
	_, stop := s.speak(ams, func(c *configs.BGP) { c.RestartTime = 0 })
	s.awaitRoutes(s.pod.Addr, bird.Route{Via: s.v4(ams)})
	stop()
	s.awaitRoutes(s.pod.Addr)
}

func TestNodePassesNoRoutesOn(t *testing.T) {
	t.Parallel()
	s, other := newSite(t, 6, routerASN, ""), newSite(t, 7, routerASN+1, "")
	s.speak(ams, func(c *configs.BGP) {
		c.Peers = append(c.Peers, configs.BGPPeer{Address: other.v4(router), ASN: other.asn})
	})
	for _, at := range []*site{s, other} {
		at.awaitLog("Got END-OF-RIB") // the node sends it once it has the routes of both
		at.awaitRoutes(s.pod.Addr, bird.Route{Via: at.v4(ams)})
		at.awaitRoutes(netip.MustParseAddr("198.51.100.1"))
	}
}

func TestBFDSurvivesARestartAndNoticesALostPath(t *testing.T) {
	t.Parallel()
	s := newSite(t, 8, routerASN, "bfd graceful; hold time 3600;")
	start := func() (*Speaker, func()) {
		speaker, stop := s.speak(ams, func(c *configs.BGP) {
			c.HoldTime, c.Peers[0].BFD = configs.Duration(time.Hour), configs.Duration(500*time.Millisecond)
		})
		s.awaitSession(speaker, func(b api.BGPSession) bool { return b.Established() && b.BFD == "up" })
		s.await(func(c *assert.CollectT) {
			sessions, err := s.Ask(t.Context(), "show bfd sessions")
			require.NoError(c, err)
			assert.Contains(c, sessions, " Up ")
		})
		s.awaitRoutes(s.pod.Addr, bird.Route{Via: s.v4(ams)})
		return speaker, stop
	}
	_, stop := start()
	stop()
	speaker, _ := start()
	assert.NotContains(t, s.Log(), lastRouteLost+s.pod.Addr.String())
	agenttest.Run(t, "ip", "address", "flush", "dev", "site8") // the link stays up
	s.awaitSession(speaker, func(b api.BGPSession) bool { return !b.Established() && b.BFD == "down" })
}
