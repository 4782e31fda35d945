package nat

import (
	"encoding/base64"
	"net/netip"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func contact(name, addr string, key byte, endpoints ...string) state.Node {
	tunnel := state.Tunnel{Generation: 1, Port: 51820, Key: base64.StdEncoding.EncodeToString(slices.Repeat([]byte{key}, 32))}
	return state.Node{Name: name, Addr: netip.AddrPortFrom(netip.MustParseAddr(addr), 7400), Tunnels: []state.Tunnel{tunnel}, Endpoints: endpoints}
}

func meshOf(t *testing.T, nodes ...state.Node) *state.Machine {
	m, pods := state.New(), netip.MustParsePrefix("10.88.0.0/16")
	commands := []state.Command{
		state.SetMesh{PodCIDR: pods, Backend: state.WireGuard}, state.RaiseFeatureLevel{Level: state.LevelNAT},
		state.SetMesh{PodCIDR: pods, Backend: state.WireGuard, NodeCIDR: state.DefaultNodeCIDR()},
	}
	for _, n := range nodes {
		n.Site, n.Version = n.Name, state.VersionWithLevel("v1", state.LevelNAT)
		commands = append(commands, state.RegisterNode{Node: n})
	}
	for _, c := range commands {
		r := m.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	return m
}

func rosterOf(self state.Node, dir string) *roster {
	return &roster{self: self, path: filepath.Join(dir, "peers.json"), told: map[string]told{}}
}

func TestRosterIsEmptyUntilANodeIsBehindNAT(t *testing.T) {
	ams, fra := contact("ams", "192.0.2.1", 1), contact("fra", "192.0.2.2", 2)
	require.Zero(t, rosterOf(ams, t.TempDir()).list(meshOf(t, ams, fra).View(), true, time.Now()))
}

func TestRosterOutlivesTheAgent(t *testing.T) {
	ams, fra, dir := contact("ams", "192.0.2.1", 1), contact("fra", "10.86.0.2", 2), t.TempDir()
	before := rosterOf(ams, dir)
	require.NoError(t, before.save(before.list(meshOf(t, ams, fra).View(), true, time.Now())))
	after := rosterOf(ams, dir)
	require.NoError(t, after.load())
	require.Equal(t, list{state.DefaultNodeCIDR(), []state.Node{fra}}, after.list(state.View{}, false, time.Now()))
}

func TestAContactCountsUntilTheLogHasItOrItsNodeIsRemoved(t *testing.T) {
	ams, fra, now := contact("ams", "192.0.2.1", 1), contact("fra", "10.86.0.2", 2), time.Now()
	m, r, wiped := meshOf(t, ams, fra), rosterOf(ams, t.TempDir()), contact("fra", "10.86.0.2", 3)
	tell := func() { require.NoError(t, r.tell(wiped, []state.Node{ams, fra}, m.View(), now)) }
	tell()
	require.Equal(t, []state.Node{wiped}, r.list(m.View(), true, now).Nodes)
	require.Equal(t, []state.Node{fra}, r.list(m.View(), true, now.Add(toldFor+1)).Nodes)
	tell()
	r.list(meshOf(t, ams, wiped).View(), true, now)
	require.Empty(t, r.told)
	tell()
	require.True(t, m.Apply(state.ForgetNode{Name: "fra", At: now}).OK)
	require.Zero(t, r.list(m.View(), true, now))
}

func TestAContactEndsWhenTheLogHasALaterOne(t *testing.T) {
	fra, lost, now := contact("fra", "192.0.2.2", 2), contact("ams", "10.86.0.1", 1), time.Now()
	restoring, running := contact("ams", "10.86.0.1", 3), contact("ams", "10.86.0.1", 4)
	r, before := rosterOf(fra, t.TempDir()), meshOf(t, fra, lost).View()
	for _, known := range []state.Node{lost, restoring} { // a node repeats its contact
		require.NoError(t, r.tell(restoring, []state.Node{fra, known}, before, now))
		require.Equal(t, []state.Node{restoring}, r.list(before, true, now).Nodes)
	}
	require.Equal(t, []state.Node{running}, r.list(meshOf(t, fra, running).View(), true, now).Nodes)
}

func TestAnEndpointCountsUntilTheLogHasIt(t *testing.T) {
	fra, ams, now := contact("fra", "10.86.0.2", 2), contact("ams", "10.86.0.1", 1, "example.org"), time.Now()
	r := rosterOf(fra, t.TempDir())
	require.NoError(t, r.tell(ams, []state.Node{fra}, state.New().View(), now))
	registered := contact("ams", "10.86.0.1", 1) // before the new mesh could record endpoints
	require.Equal(t, []state.Node{ams}, r.list(meshOf(t, fra, registered).View(), true, now).Nodes)
}

func TestAMemberMayBecomeTheFirstNodeBehindNAT(t *testing.T) {
	ams, hidden, now := contact("ams", "192.0.2.1", 1), contact("fra", "10.86.0.2", 2), time.Now()
	r, v := rosterOf(ams, t.TempDir()), meshOf(t, ams, contact("fra", "192.0.2.2", 2)).View()
	require.NoError(t, r.tell(hidden, []state.Node{ams}, v, now))
	require.Equal(t, []state.Node{hidden}, r.list(v, true, now).Nodes)
}

func TestAnotherNodesAnswerDoesNotUndoANodesOwn(t *testing.T) {
	nyc, stale, own, now := contact("nyc", "10.86.0.3", 3), contact("ams", "192.0.2.1", 1), contact("ams", "192.0.2.1", 2), time.Now()
	r, v, known := rosterOf(nyc, t.TempDir()), meshOf(t, nyc, stale).View(), []state.Node{nyc, stale}
	require.NoError(t, r.tell(own, known, v, now))
	r.overhear(stale, known, v, now)
	require.Equal(t, []state.Node{own}, r.list(v, true, now).Nodes)
	next, later := contact("ams", "192.0.2.1", 4), now.Add(exchangeTimeout)
	r.overhear(next, known, v, later)
	require.Equal(t, []state.Node{next}, r.list(v, true, later).Nodes, "in a later round, in which ams does not answer")
}

func TestAContactCannotDrawAnothersTraffic(t *testing.T) {
	ams, fra := contact("ams", "192.0.2.1", 1), contact("fra", "10.86.0.2", 2)
	v, r, leap := meshOf(t, ams, fra).View(), rosterOf(ams, t.TempDir()), contact("nyc", "10.86.0.3", 3)
	leap.Tunnels[0].Generation = 1 << 40
	for want, n := range map[string]state.Node{
		"is the address of node fra":        contact("nyc", "10.86.0.2", 3),
		"is the address of node ams":        contact("nyc", "192.0.2.1", 3),
		"can't have the address":            contact("nyc", "10.88.0.5", 3),
		"claims the tunnel key of node fra": contact("nyc", "10.86.0.3", 2),
		"neither an IP address":             contact("nyc", "10.86.0.3", 3, "a b"),
		"far ahead":                         leap,
	} {
		require.ErrorContains(t, r.tell(n, []state.Node{ams, fra}, v, time.Now()), want)
	}
	require.Empty(t, r.told)
}

func TestRelaysArePublicNodesAndServersFirst(t *testing.T) {
	l := list{state.DefaultNodeCIDR(), []state.Node{
		contact("a", "10.0.0.1", 1), contact("b", "10.0.0.2", 2), contact("c", "10.86.0.3", 3), contact("d", "192.0.2.4", 4),
		contact("e", "10.86.0.5", 5, "example.org"), contact("f", "10.0.0.6", 6),
	}}
	l.Nodes[2].Server, l.Nodes[4].Server, l.Nodes[5].Server = true, true, true
	require.Equal(t, []string{"e", "d", "f", "a"}, l.relays())
}
