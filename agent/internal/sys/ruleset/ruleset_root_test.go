//go:build root

package ruleset

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/thread"
)

func newNamespace(t *testing.T) (netns int) {
	t.Helper()
	require.NoError(t, thread.Disposable(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			netns, err = unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		}
		return err
	}))
	t.Cleanup(func() { unix.Close(netns) })
	return netns
}

func run(t *testing.T, netns int, command, input string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", command)
	cmd.Stdin = strings.NewReader(input)
	var out []byte
	err := thread.InNetwork(netns, func() (err error) { out, err = cmd.CombinedOutput(); return err })
	require.NoError(t, err, "%s", out)
	return string(out)
}

const iptablesRules = `*nat
:OUT - [0:0]
-A PREROUTING -p tcp -m multiport ! --dports 22,15020 -m comment --comment "all the rest" -j REDIRECT --to-ports 15006
-A OUTPUT -p tcp -j OUT
-A OUT -m owner --uid-owner 1337 -j RETURN
-A OUT ! -o lo -p tcp -m tcp --dport 1:9999 -j REDIRECT --to-ports 15001
COMMIT
*filter
:INPUT DROP [0:0]
-A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT
-A INPUT ! -p udp -j ACCEPT
-A OUTPUT -p tcp --dport 25 -j REJECT --reject-with tcp-reset
COMMIT
`

const nftRules = `table inet own {
	counter seen { packets 3 bytes 100 }
	set banned { type ipv4_addr; flags interval; elements = { 10.0.0.0/8, 11.0.0.0/24, 192.0.2.1, 192.0.2.9-192.0.2.20 } }
	set empty { type inet_service; }
	chain web { counter name seen accept; }
	chain in {
		type filter hook input priority 0; policy drop;
		iif lo accept
		ip saddr @banned drop
		ip daddr . udp dport { 192.0.2.1 . 53, 192.0.2.0/30 . 100-200 } accept
		tcp dport vmap { 80 : jump web, 443 : accept }
		iifname "eth0" tcp dport { 22, 1000-2000 } limit rate 3/second accept comment "slowly"
	}
}`

func TestACopyListsTheSame(t *testing.T) {
	cases := map[string][3]string{"nft": {"nft -f -", nftRules, "nft list ruleset"}}
	for _, tool := range []string{"iptables-nft", "ip6tables-nft", "iptables-legacy", "ip6tables-legacy"} {
		cases[tool] = [3]string{tool + "-restore", iptablesRules, "for table in nat filter; do " + tool + " -t $table -S; done"}
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			from, to := newNamespace(t), newNamespace(t)
			run(t, from, c[0], c[1])
			want := run(t, from, c[2], "")
			run(t, from, "nft add table inet drover-source", "")
			run(t, to, "nft add table ip stale; nft add table inet drover-target", "")
			read, err := Read(from)
			require.NoError(t, err)
			text, err := json.Marshal(read)
			require.NoError(t, err)
			var copied Ruleset
			require.NoError(t, json.Unmarshal(text, &copied))

			require.NoError(t, copied.Try())
			require.NoError(t, copied.Load(to))
			require.NoError(t, copied.Load(to), "a restore can be repeated")
			require.NotContains(t, run(t, to, "nft delete table inet drover-target; nft list tables", ""), "drover")
			require.Equal(t, want, run(t, to, c[2], ""))
		})
	}
}

func TestAnEmptyNamespaceHasNoRuleset(t *testing.T) {
	r, err := Read(newNamespace(t))
	require.NoError(t, err)
	require.True(t, r.IsZero())
}

func TestWhatWouldChangeIsRefused(t *testing.T) {
	var many strings.Builder
	for port := range 1 << 13 {
		fmt.Fprintf(&many, "tcp dport %d counter accept\n", port)
	}
	for want, rules := range map[string]string{
		"a device's index": "iif 7 accept", "(iif or oif)": "oif { 1, 2 } accept", "more than 1 MiB": many.String(),
		"the nftables chain c on a device": "type filter hook ingress device lo priority 0;",
	} {
		netns := newNamespace(t)
		run(t, netns, "nft -f -", "table inet t {\n chain c {\n"+rules+"\n }\n}")
		_, err := Read(netns)
		require.ErrorIs(t, err, ErrUnmovable)
		require.ErrorContains(t, err, want)
	}
}

func TestATryReportsWhatTheKernelRefuses(t *testing.T) {
	netns := newNamespace(t)
	run(t, netns, "nft -f -", "table ip t { chain c { }; }")
	r, err := Read(netns)
	require.NoError(t, err)
	r.Nftables = r.Nftables[1:] // the chain without its table
	require.ErrorIs(t, r.Try(), unix.ENOENT)
	require.ErrorContains(t, Ruleset{Legacy: []Table{{Name: "unknown"}}}.Try(), "the table unknown of iptables-legacy")
}
