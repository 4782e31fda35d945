package configs

import (
	"net/netip"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const everyField = `node: "1"
site: "no"
address: 10.77.1.1:1
gossip: 10.77.1.2:2
join: [10.77.2.1:7946]
endpoints: [203.0.113.7, "2001:db8::7", example.org]
nodeCIDR: 10.86.0.0/20
joinEndpoints: ["[2001:db8::8]:7400", "ams:1"]
servers: ["1", "true", x-1]
deadServerAfter: 1h30m
lease: 20s
trafficWindow: 30s
podCIDR: 10.99.0.0/16
podCIDR6: fd00:10:99::/64
trust: open
overlay: {backend: wireguard, vni: 7, port: 8, innerPort: 10}
bgp:
  asn: 4200000000
  announce: [podCIDR, loadBalancers]
  communities: ["1:2", "4200000000:0:3", no-export]
  holdTime: 9s
  restartTime: ""
  peers:
    - {address: 192.0.2.1, asn: 1}
    - {address: "2001:db8::1", asn: 2, port: 1179, localAddress: "2001:db8::2", multihop: true, passwordFile: /x/p, bfd: 300ms, nodes: ["1"]}
neighbors: {interface: eth0.7, loadBalancerNodes: [x-1]}
labels: {disk: ssd, example.org/a_B: "1.5", empty: "", t: "true"}
identity: /x/a "b" é
stateDir: /x/lib
runDir: /x/run
socket: /x/sock
cgroupDriver: systemd
cgroupParent: /a:b/c@d.slice
pageStore: {dir: /x/pages, limit: 1.5GiB}
rebalance: {auto: false, sustain: 1m, cooldown: 1h, movesPerHour: 3, bytesPerHour: ""}
health: {watch: false, hook: /x/hook, hookEvery: 1m, drainWithin: 1h, maxPercent: 0}
backup: {dir: /srv/backups, recipients: [age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq], every: 1h, keep: 3}
bulkRate: 2.5gbit
relayRate: 20mbit
log: {level: debug, format: json}
diskLimit: 100GiB
keepLimit: 1.5GiB
registries: {authFile: /x/auth.json, insecure: ["registry.example.org:5000", localhost], mirrors: {docker.io: ["[::1]:5000/hub", localhost], "[::1]:5001": [a.example]}}
metrics: {listen: "[::1]:9464"}
offline: {noSecrets: true}
drills: {enabled: true}
drill: /x/drills
`

// A new field fails this test until everyField has it, and then the next test until Format writes it.
func TestEveryFieldIsSet(t *testing.T) {
	c, err := Parse("agent.yaml", []byte(everyField))
	require.NoError(t, err)
	c.Gateway = true // it excludes neighbors, so the next test has it separately
	var compare func(got, standard reflect.Value)
	compare = func(got, standard reflect.Value) {
		for field, value := range got.Fields() {
			if other := standard.FieldByIndex(field.Index); field.Tag.Get("want") == "" {
				compare(value, other)
			} else {
				assert.NotEqual(t, other.Interface(), value.Interface(), field.Name)
			}
		}
	}
	compare(reflect.ValueOf(c), reflect.ValueOf(Default()))
}

func TestFormatIsWhatParseReads(t *testing.T) {
	for name, yaml := range map[string]string{
		"minimal": minimal,
		"joined":  "node: fra\naddress: 10.77.2.1:7400\nrole: plain\njoin: [10.77.1.1:7946, \"[fd00::1]:1\"]\n",
		"gateway": minimal + "gateway: true\n",
		"all":     everyField,
	} {
		want, err := Parse("agent.yaml", []byte(yaml))
		require.NoError(t, err, name)
		written := want.Format()
		got, err := Parse("agent.yaml", written)
		require.NoError(t, err, "%s:\n%s", name, written)
		assert.Equal(t, want, got, "%s:\n%s", name, written)
	}
}

func TestFormatSaysNoMoreThanItMust(t *testing.T) {
	c := Default()
	c.Node, c.Site, c.Role = "fra", "frankfurt", Plain
	c.Address, c.Gossip = netip.MustParseAddrPort("192.0.2.10:7400"), netip.MustParseAddrPort("192.0.2.10:7946")
	c.Join = []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:7946")}
	assert.Equal(t, `node: fra
site: frankfurt
address: 192.0.2.10:7400
join: [192.0.2.1:7946]
role: plain
podCIDR: 10.88.0.0/16
`, string(c.Format()))
}
