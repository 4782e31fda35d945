//go:build hosts

package hosts

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// relayedMoves counts over one connection, between moves. The link is cut so that the hidden nyc needs the relay of ams to
// reach fra, whose kernel then sends its tunnel's packets through that tunnel.
const relayedMoves = `
cd /root
drover image load redis redis.tar
address=$(drover pod run --node fra -f redis.yaml | grep -o '10\.88[.0-9]*')
for try in $(seq 100); do (exec 3<>/dev/tcp/$address/6379) 2>/dev/null && break || sleep 1; done
exec 3<>/dev/tcp/$address/6379
count=0
for to in nyc fra; do
	drover migrate redis --to $to
	printf 'INCR n\r\n' >&3
	read -r -t 300 answer <&3
	[[ $answer == :$((++count))* ]]
done
drover topology`

// relayInLab runs a lab on a guest, because the machine of the test may lack WireGuard.
func (w *world) relayInLab(t *testing.T) {
	must(t, w.h1, "drover lab up --overlay wireguard --nat ams=cloud,fra=cloud,nyc=cgnat --wan 50mbit/20ms --timeout 10m")
	t.Cleanup(func() {
		if t.Failed() {
			w.tellAll("tail -n 40 /var/lib/drover-lab/lab/sites/*/agent.log")
		}
		_, err := w.h1.shell.run(context.WithoutCancel(t.Context()), "drover lab down")
		require.NoError(t, err)
	})
	for site, kind := range map[string]string{"ams": "wireguard", "fra": "wireguard", "nyc": "tun"} {
		require.Regexp(t, `\n +`+kind+" ", must(t, w.h1, "drover lab exec "+site+" -- ip -details link show drover-wg0"))
	}
	must(t, w.h1, "drover lab wan cut fra nyc")
	require.Regexp(t, `ams +nyc .* direct\n.*fra +nyc .* relayed by ams`, must(t, w.h1, "drover lab exec ams -- bash -euo pipefail -s <<'END'"+relayedMoves+"\nEND"))
}

// ownRouter makes a host its own router, which gives each flow a random port and lets nothing new in.
const ownRouter = `
ip address add 192.168.1.10/32 dev lo
ip route add %[1]s dev eth1 src 192.168.1.10
sysctl -qw net.ipv4.conf.eth1.arp_announce=2
nft 'table ip router {
	chain out { type nat hook postrouting priority 100; ip saddr 192.168.1.10 snat to %[2]s fully-random; }
	chain in { type filter hook input priority 0; iifname eth1 ct state new drop; }
}'`

// joinThroughNAT boots the second host's disk as a third one, with a lesser CPU.
func (w *world) joinThroughNAT(t *testing.T) {
	must(t, w.h2, "systemctl poweroff")
	require.NoError(t, w.h2.halt(t.Context()))
	h3 := *w.h2
	h3.name, h3.cpu = "h3", lesser
	require.NoError(t, run(t.Context(), "mv", w.h2.file("disk"), h3.file("disk")))
	*w.h2 = h3 // its clean-up is that of the slot
	require.NoError(t, w.h2.boot(t.Context(), false))
	must(t, w.h2, fmt.Sprintf(ownRouter, w.h1.address(), w.h2.address()))
	must(t, w.h2, "apt-get install --yes --quiet=2 /root/new.deb")
	w.enrol(t, w.h2)
	w.awaitMesh(t)
	require.Regexp(t, `h1 +h3 .* direct`, must(t, w.h1, "drover topology"))
}

// killAgentsBehindNAT ends all processes of both agents' units, which must not include the relay or the tunnel.
func (w *world) killAgentsBehindNAT(t *testing.T) {
	w.countAnew(t, w.h2)
	for _, g := range []*guest{w.h1, w.h2} {
		process := must(t, g, "pgrep --full 'drover tunnel'")
		must(t, g, "systemctl kill --signal KILL drover-agent; systemctl stop drover-agent")
		require.Equal(t, process, must(t, g, "pgrep --full 'drover tunnel'"))
	}
	requireCounting(t, w.counter)
	for _, g := range []*guest{w.h1, w.h2} {
		must(t, g, "systemctl start --no-block drover-agent")
	}
	w.awaitMesh(t)
	w.stopClient(t)
}

// rebootBehindNAT boots the third host without its router, so it has another private address, and other ports.
func (w *world) rebootBehindNAT(t *testing.T) {
	must(t, w.h2, "systemctl reboot")
	require.NoError(t, w.h2.halt(t.Context()))
	require.NoError(t, w.h2.boot(t.Context(), false))
	w.awaitMesh(t)
	w.countAnew(t, w.h2)
	w.stopClient(t)
	must(t, w.h2, "apt-get purge --yes --quiet=2 drover")
	require.Equal(t, w.h2.pristine, must(t, w.h2, traces)+"\n")
	require.NotContains(t, must(t, w.h2, "ip address"), "10.86.")
}
