//go:build root

package host

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

const dropUDP = `nft 'table inet closed { chain c { type filter hook %s priority 0; ct state new udp dport 7400 drop; }; }'`

func bareBehindNAT(t *testing.T, name string, kinds ...string) *mesh {
	t.Helper()
	return bareLab(t, lab.Options{Name: name, Sites: len(kinds), Hosts: routers(kinds...)})
}

func TestJoinSaysWhyAHostCannotBeReached(t *testing.T) {
	m := bareBehindNAT(t, natRefusedName, "", lab.Home, lab.Cloud, "")
	m.do(t, "ams", "mesh", "init")
	m.startNode(t, "ams")
	join := m.invite(t, "ams")

	m.refused(t, "can't reach this host at 192.168.1.10:7400, because it is behind NAT: the mesh sees it as 10.77.2.1", "fra", join...)
	m.refused(t, "use a mesh with --overlay wireguard", "fra", join...)
	m.refused(t, "use --endpoint instead of --address", "nyc", append(join, "--address", "10.77.3.1")...)
	m.refused(t, "--endpoint needs the overlay wireguard", "nyc", append(join, "--endpoint", "10.77.3.1")...)
	m.inSite(t, "fra", "ip addr add 10.77.1.1/32 dev lo; ip route del local 10.77.1.1 table local; ip route add local 10.77.1.1 dev lo table 9")
	m.inSite(t, "fra", "sysctl -qw net.ipv4.ip_nonlocal_bind=1")
	m.refused(t, "10.77.1.1 is the address of node ams", "fra", append(join, "--address", "10.77.1.1")...)

	m.inSite(t, "sin", fmt.Sprintf(dropUDP, "input"))
	m.refused(t, "nothing arrives on that UDP port", "sin", join...)
	m.inSite(t, "sin", "nft delete table inet closed; "+fmt.Sprintf(dropUDP, "output"))
	_, stderr, exit := m.drover(t, "sin", append(join, "--timeout", "10s")...)
	require.NotZero(t, exit)
	require.Contains(t, stderr, "answers over TCP, but UDP is blocked")

	m.inSite(t, "sin", "nft delete table inet closed")
	m.do(t, "sin", join...) // no refusal has used the token
	m.startNode(t, "sin")
}

func TestHostsJoinFromBehindNAT(t *testing.T) {
	m := bareBehindNAT(t, natJoinName, lab.Cloud, lab.Home, lab.CGNAT, lab.Cloud, lab.IPv6Only)
	require.Contains(t, m.do(t, "ams", "mesh", "init", "--overlay", "wireguard", "--endpoint", "ams", "--trust", "strict"), "at ams, and at 10.86.0.1:7400 in the tunnels")
	m.startNode(t, "ams")
	for _, site := range []string{"fra", "nyc", "syd"} {
		require.Contains(t, m.do(t, site, m.invite(t, "ams")...), "behind NAT or a firewall, at 10.86.0.")
		m.startNode(t, site)
	}
	join := m.invite(t, "ams")
	m.refused(t, "can't reach this host at 10.77.2.1", "sin", append(join, "--endpoint", "10.77.2.1")...)
	m.do(t, "sin", append(join, "--endpoint", "sin")...)
	m.startNode(t, "sin")

	m.server = "ams"
	m.connect(t)
	require.NoError(t, m.load(t.Context(), "ams", "redis", images["redis"]))
	counter := m.publicRedis(t, "fra", workload.Redis, 1<<20)
	for _, to := range []string{"nyc", "syd", "sin", "fra"} {
		_, err := m.migrate(t.Context(), t, "ams", "redis", to)
		require.NoError(t, err)
	}

	// The public address of sin changes, and then its name follows.
	require.NoError(t, m.Renumber(t.Context(), "sin"))
	for _, site := range lab.SiteNames(5) {
		m.inSite(t, site, `hosts=$(sed 's/^10.77.4.1 /10.77.4.2 /' /etc/hosts); echo "$hosts" >/etc/hosts`)
	}
	eventually(t, "nyc reaches sin at its new address", func() error {
		if paths := m.paths(t, "nyc"); !strings.Contains(paths, "sin 10.77.4.2:51820") {
			return fmt.Errorf("its paths are %s", paths)
		}
		return nil
	})
	_, err := m.migrate(t.Context(), t, "ams", "redis", "sin")
	require.NoError(t, err)
	m.requireUnharmed(t, counter)

	// The removed node's agent is stopped, so its tunnel process keeps trying with the old keys.
	require.NoError(t, m.KeepAgent(t.Context(), "nyc", false))
	m.kill(t, "nyc")
	m.do(t, "ams", "node", "rm", "nyc", "--force")
	eventually(t, "no relay and no node answers nyc", func() error {
		m.inSite(t, "nyc", "for i in 1 2 4 5; do bash -c \"echo >/dev/udp/10.86.0.$i/9\" || true; done")
		if paths := m.paths(t, "nyc"); strings.Count(paths, "down") != 4 {
			return fmt.Errorf("its paths are %s", paths)
		}
		return nil
	})
	m.do(t, "ams", "status")
	m.server = ""
	m.do(t, "nyc", "agent", "reset", "--force")
	require.NotRegexp(t, `10\.86\.|drover`, m.inSite(t, "nyc", "ip address; ip rule; ip route show table all"))
}

// A mesh of ordinary nodes gets its first node behind NAT while a client is connected.
func TestFirstNodeBehindNATJoinsAnOrdinaryMesh(t *testing.T) {
	m := bareBehindNAT(t, natFirstName, "", "", lab.Home)
	m.do(t, "ams", "mesh", "init", "--overlay", "wireguard")
	m.startNode(t, "ams")
	require.Contains(t, m.do(t, "fra", m.invite(t, "ams")...), "a plain node, at 10.77.2.1:7400.")
	m.startNode(t, "fra")
	require.NoError(t, m.load(t.Context(), "ams", "redis", images["redis"]))
	counter := m.publicRedis(t, "fra", workload.Redis, 1<<20)

	require.NoError(t, m.WAN().Cut(t.Context(), "fra", "nyc")) // as if fra had a private address
	m.settle(t, "nyc", "ams", "--server")
	require.Contains(t, m.do(t, "ams", "migrate", "redis", "--to", "nyc", "--dry-run"), "relayed by ams, because fra does not answer at its own address")
	for _, to := range []string{"nyc", "fra", "nyc"} {
		_, err := m.migrate(t.Context(), t, "ams", "redis", to)
		require.NoError(t, err)
		require.NoError(t, counter.Fill(t.Context(), 1<<20), "the connection began with a larger MTU")
	}
	require.NoError(t, m.WAN().Heal(t.Context(), "fra", "nyc"))
	m.awaitNodePath(t, "fra", "nyc", "direct")
	m.requireUnharmed(t, counter)
}

// paths asks a site's tunnel process itself.
func (m *mesh) paths(t *testing.T, site string) (all string) {
	t.Helper()
	socket, err := m.Path(site, "/run/drover/wg0.sock")
	require.NoError(t, err)
	status, err := traversal.Call(t.Context(), socket, nil)
	require.NoError(t, err)
	for _, p := range status.Paths {
		all += fmt.Sprintf("%s %s %s; ", p.Node, p.Direct, p.Kind())
	}
	return all
}

func TestMistakesAtAServerBehindNATAreNamed(t *testing.T) {
	m := bareBehindNAT(t, natSilentName, lab.Cloud, lab.Home, "", lab.IPv6Only)
	joinAt := func(address string) []string {
		token := regexp.MustCompile(`drover1-\S+`).FindString(m.do(t, "ams", "mesh", "token", "create"))
		return []string{"mesh", "join", token + "@" + address}
	}
	m.do(t, "ams", "mesh", "init", "--overlay", "wireguard")
	m.startNode(t, "ams")
	m.refused(t, "create the mesh again, with --overlay wireguard --endpoint 10.77.1.1", "fra", joinAt("10.77.1.1")...)
	m.refused(t, "node ams is behind NAT, and does not know its public address", "nyc", joinAt("10.77.1.1")...)
	m.refused(t, "the endpoint 10.77.1.1 leads to node ams", "nyc", append(joinAt("10.77.1.1"), "--endpoint", "10.77.1.1")...)
	_, stderr, _ := m.drover(t, "sin", joinAt("10.77.1.1")...)
	require.Contains(t, stderr, "join at the IPv6 endpoint of a server")

	require.NoError(t, m.StopAgent(t.Context(), "ams"))
	m.forget("ams")
	m.do(t, "ams", "agent", "reset", "--force")
	m.do(t, "ams", "mesh", "leave")
	m.do(t, "ams", "mesh", "init", "--overlay", "wireguard", "--endpoint", "10.77.3.1") // that is nyc
	m.startNode(t, "ams")
	m.do(t, "fra", joinAt("10.77.1.1")...)
	require.NoError(t, m.StartAgent(t.Context(), "fra"))
	m.awaitOutput(t, "fra", "no tunnel works, to node ams at 10.77.3.1: check that node's public address, and open UDP 51820 to 51822 there", "status")

	m.inSite(t, "ams", "sed -i s/10.77.3.1/10.77.1.1/ /etc/drover/agent.yaml")
	m.kill(t, "ams")
	m.startNode(t, "fra")
	require.NotContains(t, m.do(t, "fra", "status"), "no tunnel works")

	require.NoError(t, m.StopAgent(t.Context(), "fra"))
	require.Contains(t, m.do(t, "fra", "mesh", "leave"), "tunnels/peers.json")
	require.NotContains(t, m.inSite(t, "fra", "ip link"), "drover-wg")
}
