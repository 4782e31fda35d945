package tunnel

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/drover-mesh/drover/state"
)

func TestChangeOfAPeer(t *testing.T) {
	key, underlay := wgtypes.Key{1}, netip.MustParseAddr("10.86.0.2")
	at := func(endpoint string) Peer { return Peer{Endpoints: []netip.Addr{netip.MustParseAddr(endpoint)}} }
	describe := func(c wgtypes.Config) (all []string) {
		for _, p := range c.Peers {
			if p.Remove {
				all = append(all, "remove")
			} else {
				all = append(all, p.Endpoint.String())
			}
		}
		return all
	}
	for name, c := range map[string]struct {
		before, now Peer
		silent      time.Duration
		clockSet    bool
		want        []string
	}{
		"a learned endpoint stays while it works": {before: at("192.0.2.1"), now: at("192.0.2.1")},
		"and not longer":               {before: at("192.0.2.1"), now: at("192.0.2.1"), silent: time.Hour, want: []string{"192.0.2.1:7"}},
		"a name leads elsewhere":       {before: at("192.0.2.1"), now: at("192.0.2.2"), want: []string{"192.0.2.2:7"}},
		"a hidden peer is left alone":  {before: Peer{Hidden: true}, now: Peer{Hidden: true}},
		"this host's clock was set":    {before: Peer{Hidden: true}, now: Peer{Hidden: true}, silent: time.Hour, clockSet: true},
		"its clock may have gone back": {before: Peer{Hidden: true}, now: Peer{Hidden: true}, silent: time.Hour, want: []string{"remove", "<nil>"}},
	} {
		e := newEnd(Config{}, 0, 1, wgtypes.Key{2})
		change := func(p Peer, have ...wgtypes.Peer) wgtypes.Config {
			p.Underlay, p.Tunnels = underlay, []state.Tunnel{{Generation: 1, Key: key.String(), Port: 7}}
			config, _ := e.change(&wgtypes.Device{Peers: have}, []Peer{p}, false)
			return config
		}
		have := wgtypes.Peer{
			PublicKey: key, AllowedIPs: change(c.before).Peers[0].AllowedIPs, LastHandshakeTime: time.Now().Add(-c.silent),
			Endpoint: net.UDPAddrFromAddrPort(netip.MustParseAddrPort("198.51.100.1:9")),
		}
		times := peerTimes{last: have.LastHandshakeTime, noticed: have.LastHandshakeTime}
		if c.clockSet {
			times.noticed = time.Now()
		}
		e.met[key.String()] = times
		require.Equal(t, c.want, describe(change(c.now, have)), name)
	}
}

func TestRelayPortAvoidsTheOverlays(t *testing.T) {
	require.Equal(t, uint16(51822), Config{Port: 51820, VXLAN: 4789}.relayPort())
	require.Equal(t, uint16(7405), Config{Port: 7402, VXLAN: 7404}.relayPort(), "as in a mesh that the chart has created")
}
