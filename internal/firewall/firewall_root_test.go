//go:build root

package firewall

import (
	"fmt"
	"net/netip"
	"os/exec"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// judgeAfter runs a command in a new network namespace, in which the test then stays.
func judgeAfter(t *testing.T, command string, args ...string) Verdict {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so the thread ends with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	out, err := exec.CommandContext(t.Context(), command, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	v, err := Judge(netip.MustParsePrefix("10.88.0.0/16"))
	require.NoError(t, err)
	return v
}

// Each case is a typical firewall, with the chain that blocks pod traffic.
func TestFirewallThatRefusesPods(t *testing.T) {
	const docker = `iptables-nft -P FORWARD DROP; iptables-nft -N DOCKER-USER; iptables-nft -A FORWARD -j DOCKER-USER
		iptables-nft -A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
		iptables-nft -A FORWARD -i docker0 ! -o docker0 -j ACCEPT; iptables-nft -A FORWARD -d 172.17.0.2/32 -j ACCEPT;`
	const firewalld = `nft -f - <<'END'
		table inet firewalld {
			chain filter_FWD_trusted { accept; }
			chain filter_FWD_public { oifname "eth0" accept; reject with icmpx type admin-prohibited; }
			chain filter_FORWARD_ZONES { %s goto filter_FWD_public; }
			chain filter_FORWARD {
				type filter hook forward priority filter + 10; policy accept;
				ct state { established, related } accept
				jump filter_FORWARD_ZONES
				reject with icmpx type admin-prohibited
			}
		}
END`
	for name, x := range map[string]struct{ setup, refuses string }{
		"none":                      {`true`, ""},
		"an open one":               {`iptables-nft -A FORWARD -i eth7 -j DROP`, ""},
		"Docker":                    {docker, "ip filter FORWARD"},
		"Docker, as docs say":       {docker + `iptables-nft -I DOCKER-USER -s 10.88.0.0/16 -j ACCEPT`, ""},
		"Docker, a wider network":   {docker + `iptables-nft -I DOCKER-USER -d 10.80.0.0/12 -m comment --comment pods -j ACCEPT`, ""},
		"Docker, another network":   {docker + `iptables-nft -I DOCKER-USER -d 10.96.0.0/12 -j ACCEPT`, "ip filter FORWARD"},
		"Docker, all":               {docker + `iptables-nft -I DOCKER-USER -j ACCEPT`, ""},
		"Docker, by device":         {docker + `iptables-nft -I DOCKER-USER -i drv+ -j ACCEPT`, ""},
		"a last rule":               {`iptables-nft -A FORWARD -j REJECT`, "ip filter FORWARD"},
		"firewalld":                 {fmt.Sprintf(firewalld, ""), "inet firewalld filter_FORWARD"},
		"firewalld, a trusted zone": {fmt.Sprintf(firewalld, "ip saddr 10.88.0.0/16 goto filter_FWD_trusted;"), ""},
		"a set":                     {`nft 'table inet f { chain f { type filter hook forward priority 0; policy drop; ip daddr { 10.1.0.0/16, 10.88.0.0/16 } accept; }; }'`, ""},
		"what comes in":             {`nft 'table inet f { chain f { type filter hook input priority 0; policy drop; }; }'`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, Verdict{Chain: x.refuses, Certain: x.refuses != ""}, judgeAfter(t, "sh", "-ec", x.setup))
		})
	}
}

func TestARuleThatMayAdmitPodsRefusesNoMove(t *testing.T) {
	for _, rule := range []string{
		`iifname { "drover-vx", "lan" } accept`, `iifname != "wan" accept`, `iifname vmap { "drover-vx": accept }`, `meta mark 7 accept`, `tcp dport 80 accept`,
	} {
		table := "table inet f { chain f { type filter hook forward priority 0; policy drop; " + rule + "; }; }"
		require.Equal(t, Verdict{Chain: "inet f f"}, judgeAfter(t, "nft", table), rule)
	}
}

func TestFirewallThatAcceptsOneDirection(t *testing.T) {
	for rules, want := range map[string][]Direction{
		`ip saddr 10.88.0.0/16 accept`:                                     {ToPods},
		`ip daddr 10.88.0.0/16 accept`:                                     {FromPods},
		`ip saddr 10.88.0.0/16 accept; ip daddr 10.88.0.0/16 accept`:       nil,
		`ip saddr 10.88.0.0/16 ip daddr 10.88.0.0/16 accept`:               {ToPods, FromPods},
		`ip saddr 10.88.0.0/16 jump zone`:                                  {ToPods},
		`iifname "drv*" accept`:                                            {ToPods},
		`iifname "drv*" accept; iifname "drover-vx" oifname "drv*" accept`: nil,
		`ip daddr { 10.1.0.0/16, 10.88.0.0/16 } accept`:                    {FromPods},
	} {
		t.Run(rules, func(t *testing.T) {
			const zone = "chain zone { ip daddr 10.88.0.0/16 accept; accept; }; "
			require.Zero(t, judgeAfter(t, "nft", "table inet f { "+zone+"chain f { type filter hook forward priority 0; policy drop; "+rules+"; }; }"))
			var dropped []Direction
			for _, d := range []Direction{ToPods, FromPods} {
				chain, err := Drops(netip.MustParsePrefix("10.88.0.0/16"), d)
				require.NoError(t, err)
				if chain != "" {
					dropped = append(dropped, d)
				}
			}
			require.Equal(t, want, dropped)
		})
	}
}
