//go:build root

package policy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/state"
)

const (
	denyAll = "policyTypes: [Ingress, Egress]"
	isWeb   = "podSelector: {matchLabels: {app: web}}"
	isDB    = "podSelector: {matchLabels: {app: db}}"
	webToDB = isDB + ", ingress: [{from: [{" + isWeb + "}], ports: [{port: 80}, {protocol: UDP, port: 54, endPort: 39999}]}]"
)

func TestIngress(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	db, web, near, far := m.start("db", "ams"), m.start("web", "fra"), m.start("near", "ams"), m.start("far", "fra")
	m.apply("db", webToDB)
	web.reaches(80, db.addrs...)
	web.misses(db, 53)
	web.misses(db, 40000)
	near.misses(db, 80)
	far.misses(db, 80)
	db.reaches(80, far.addrs...)
	db.reaches(80, m.nodes["fra"].addrs...)
	db.reaches(80, m.outside.addrs...) // the replies enter at another node
	m.nodes["ams"].reaches(80, db.addrs...)
	m.nodes["fra"].misses(db, 80)

	// The pod sees a node's address for these clients, and the policy their own.
	hostPorts := []netip.Addr{m.nodes["ams"].addrs[0], m.nodes["fra"].addrs[0]}
	m.apply("nodes", isDB+", ingress: [{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.77.0.0/24]}}]}]")
	m.nodes["fra"].reaches(80, db.addrs[0])
	m.outside.misses(db, 40001, hostPorts...)
	m.outside.misses(db, 80, db.addrs[0])
	m.outside.misses(db, 40000, db.addrs[0])
	m.must(state.ChangeObjects{Delete: []state.ObjectRef{{Key: policyOf(t, "nodes", "").Key()}}})
	m.apply("outside", isDB+", ingress: [{from: [{ipBlock: {cidr: 10.77.0.1/32}}]}]")
	m.outside.reaches(40001, hostPorts...)
	m.outside.reaches(80, db.addrs[0])
}

func TestEgress(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	db, web, other, fra := m.start("db", "ams"), m.start("web", "fra"), m.start("other", "fra"), m.nodes["fra"]
	m.apply("web", isWeb+", policyTypes: [Egress], egress: [{to: [{"+isDB+"}]}]")
	web.reaches(80, db.addrs...)
	other.reaches(80, web.addrs...)
	web.reaches(53, fra.addrs...) // the resolver
	for _, server := range []*place{other, m.outside, fra.place, m.nodes["ams"].place} {
		web.misses(server, 80)
	}
	web.misses(m.outside, 53)

	fra.run(`nft 'table ip services {
		chain in { type nat hook prerouting priority dstnat; dnat to ip daddr map { 10.87.0.1: %s, 10.87.0.2: %s, 10.87.0.3: %s }; }
		chain out { type nat hook postrouting priority srcnat; ip saddr %[2]s ip daddr %[2]s snat to 10.87.0.2; }
	}'`, db.addrs[0], web.addrs[0], other.addrs[0])
	web.reaches(80, netip.MustParseAddr("10.87.0.1"), netip.MustParseAddr("10.87.0.2"))
	web.misses(other, 80, netip.MustParseAddr("10.87.0.3"))
}

func TestAnotherSourceAddressGainsNothing(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	db, web, other := m.start("db", "ams"), m.start("web", "fra"), m.start("other", "fra")
	m.apply("db", isDB+", ingress: [{from: [{"+isWeb+"}]}]")
	send := func(p *place, from, to netip.Addr) {
		p.run("ip address add %s dev lo nodad", from)
		c, err := p.dial(net.Dialer{LocalAddr: &net.UDPAddr{IP: from.AsSlice()}}, "udp", to, 40000)
		require.NoError(t, err)
		require.Error(t, ask(c, "forged", briefly))
		p.run("ip address del %s dev lo", netip.PrefixFrom(from, from.BitLen()))
		web.reaches(40000, to)
		require.False(t, db.hasHeard("forged"), from)
	}
	send(other, web.addrs[0], db.addrs[0])
	send(other, web.addrs[1], db.addrs[1])
	send(other, m.nodes["nyc"].addrs[0], db.addrs[0])
	send(m.outside, web.addrs[0], db.addrs[0])
	send(m.outside, m.nodes["fra"].addrs[0], db.addrs[0])
}

func TestANodesSecondAddressLeadsOnlyToPodsThatAreNotIsolated(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	server, web, second := m.start("server", "ams"), m.start("web", "fra"), netip.MustParseAddr("192.0.2.1")
	m.outside.run("ip route add %s via 10.77.1.1 dev ams onlink", second)
	m.nodes["ams"].run(`ip address add %[1]s dev wan; nft 'table ip services {
		chain in { type nat hook prerouting priority dstnat; ip daddr %[1]s dnat to %[2]s; }
	}'`, second, server.addrs[0])
	m.apply("unrelated", isDB)
	web.reaches(80, second)
	m.apply("server", "ingress: [{from: [{"+isWeb+"}]}]")
	web.misses(server, 80, second)
}

func TestAPolicyComesAndGoes(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	server, client, ams := m.start("server", "ams"), m.start("client", "fra"), m.nodes["ams"]
	older := client.connect("tcp", server.addrs[0], 80) // no node tracks it

	saved := t.TempDir() + "/table"
	m.put("unrelated", isDB)
	require.NoError(t, ams.enforcer.Sync(t.Context()))
	ams.run("nft list table inet %s >%s", Table, saved)
	m.put("deny", denyAll)
	client.misses(m.start("new", "ams"), 80) // although the client's node has no table yet
	for _, damage := range []string{"flush table inet " + Table, "delete table inet " + Table, "flush ruleset; nft -f " + saved} {
		ams.run("nft %s", damage)
		client.reaches(80, server.addrs...)
		require.NoError(t, ams.enforcer.Check(t.Context()))
		client.misses(server, 80)
	}
	m.check()
	require.True(t, ams.enforcer.Intact(plan{}))
	require.NoError(t, ask(older, "hello", patience))
	c, err := nft.Edit(int(ams.ns), Table)
	require.NoError(t, err)
	_, err = c.Conn.GetRules(c.Table, &nftables.Chain{Name: "ingress-forward"}) // as drover doctor does
	require.NoError(t, err)

	m.must(state.ChangeObjects{Delete: []state.ObjectRef{{Key: policyOf(t, "deny", "").Key()}, {Key: policyOf(t, "unrelated", "").Key()}}})
	m.check()
	client.reaches(80, server.addrs...)
	left, err := nft.Exists(int(ams.ns), Table)
	require.NoError(t, err)
	require.False(t, left)
}

func TestTheTargetHoldsRepliesButNothingDenied(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	web, db, ams, fra := m.start("web", "ams"), m.start("db", "nyc"), m.nodes["ams"], m.nodes["fra"]
	m.put("web", isWeb) // nyc never learns of it
	require.NoError(t, ams.enforcer.Sync(t.Context()))
	require.NoError(t, fra.enforcer.Sync(t.Context()))
	reply := db.connect("udp", web.addrs[0], 40000)
	_, err := web.udp.WriteTo([]byte("request"), reply.LocalAddr())
	require.NoError(t, err)

	m.must(state.Reserve{Migration: "m", Pod: "web", Source: "ams", Target: "fra"})
	moved := m.prepare("web", "fra", true)
	cutover, err := ams.router.Cutover("web", "fra")
	require.NoError(t, err)
	require.NoError(t, cutover.Divert())
	require.Error(t, ask(db.connect("udp", web.addrs[0], 80), "denied", briefly))
	require.NoError(t, ask(reply, "reply", patience)) // reads the request
	require.NoError(t, fra.router.Release("web"))
	require.Eventually(t, func() bool { return moved.hasHeard("reply") }, patience, time.Millisecond)
	require.False(t, moved.hasHeard("denied"))

	m.put("unrelated", isDB)
	before := fra.enforcer.installed.Load()
	require.NoError(t, fra.enforcer.BeforePod(t.Context(), state.Pod{UID: "web"}))
	require.Same(t, before, fra.enforcer.installed.Load(), "a frozen pod does not wait for the table")

	move, _ := m.View().Migration("m")
	m.must(state.Activate{Migration: "m", Node: "fra", Epoch: move.Epoch})
	require.NoError(t, ams.enforcer.Sync(t.Context()))
	db.misses(moved, 80) // the target still trusts the source
	require.NoError(t, fra.enforcer.Sync(t.Context()))
	require.NoError(t, nft.Remove(int(ams.ns), Table))
	db.misses(moved, 80)
}

func TestNothingPassesWhileALargeTableIsRewritten(t *testing.T) {
	m := newMesh(t)
	db, web, other, ams := m.start("db", "ams"), m.start("web", "ams"), m.start("other", "ams"), m.nodes["ams"]
	m.apply("db", webToDB)
	p := ams.enforcer.plan(m.View())
	for i := range 3000 {
		addr := netip.AddrFrom4([4]byte{10, 88, byte(1 + i/100), byte(i % 100 * 2)})
		p.pods = append(p.pods, catalog.Pod{UID: fmt.Sprint(i), Namespace: "default", Labels: map[string]string{"app": "web"}, Addrs: []netip.Addr{addr}})
	}
	denied := other.connect("udp", db.addrs[0], 80)
	ctx, stop := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for ctx.Err() == nil {
			io.WriteString(denied, "denied")
		}
	})
	defer sending.Wait()
	defer stop()
	for range 5 {
		_, err := install(int(ams.ns), p)
		require.NoError(t, err)
		web.reaches(80, db.addrs...)
	}
	require.False(t, db.hasHeard("denied"))
}

func TestNoPodRunsWithoutTheTable(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	m.nodes["ams"].run("nft 'table inet %s { chain %s { type filter hook output priority 7; }; }'", Table, sourcesChain) // can't be rewritten
	e, pod := m.nodes["ams"].enforcer, state.Pod{Name: "db", UID: "db"}
	require.NoError(t, e.BeforePod(t.Context(), pod))
	m.put("deny", denyAll)
	require.ErrorContains(t, e.BeforePod(t.Context(), pod), "pod db must not run without the NetworkPolicies")
}

// A host whose saved ruleset has one rule that nft can't read back would boot without a firewall.
func TestASavedTableLoads(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	db, web, other := m.start("db", "ams"), m.start("web", "ams"), m.start("other", "fra")
	m.must(state.Reserve{Migration: "m", Pod: "other", Source: "fra", Target: "ams"})
	m.put("1.out", isWeb+", egress: [{to: [{ipBlock: {cidr: 0.0.0.0/0}}, {ipBlock: {cidr: '::/0'}}]}, {ports: [{protocol: SCTP}]}]")
	m.put("db", webToDB)
	ams := m.nodes["ams"]
	require.NoError(t, ams.enforcer.Sync(t.Context()))
	ams.run(`saved=$(nft list table inet %[1]s); nft delete table inet %[1]s; echo "$saved" | nft -f -`, Table)
	web.reaches(80, db.addrs...)
	other.misses(db, 80)
	m.apply("deny", denyAll)
}
