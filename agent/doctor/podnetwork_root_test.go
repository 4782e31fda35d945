//go:build root

package doctor

import (
	"fmt"
	"net/netip"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Each case is a host's network setup, with the part that conflicts with the pod network.
func TestPodNetworkConflicts(t *testing.T) {
	for name, x := range map[string]struct{ setup, uses string }{
		"its own":               {`true`, ""},
		"Podman's":              {`ip addr add 10.88.0.1/16 dev eth7`, "the address 10.88.0.1/16 of eth7"},
		"part of a wider one":   {`ip addr add 10.0.0.1/8 dev eth7`, ""},
		"a node's route":        {`ip route add 10.88.0.0/16 via 192.0.2.9`, ""},
		"another site":          {`ip route add 10.88.7.0/24 via 192.0.2.9`, "the route to 10.88.7.0/24 via eth7"},
		"a container":           {`ip route add 10.88.0.7/32 dev eth7 table 7`, "the route to 10.88.0.7/32 via eth7"},
		"drover's":              {`ip route add 10.88.0.7/32 dev eth7 table 8801 proto 88; ip link add drover-vx type veth; ip addr add 10.88.0.1/16 dev drover-vx; ip link set drover-vx up`, ""},
		"a route that is down":  {`ip route add unreachable 10.88.0.0/16`, ""},
		"IPv6":                  {`ip addr add fd00:10:88::1/64 dev eth7`, ""},
		"a default, and a half": {`ip route add default via 192.0.2.9; ip route add 0.0.0.0/1 via 192.0.2.9`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, inNamespaces(unix.CLONE_NEWNET, func() error {
				const device = "ip link add eth7 type veth; ip addr add 192.0.2.1/24 dev eth7; ip link set eth7 up; "
				if out, err := exec.Command("sh", "-ec", device+x.setup).CombinedOutput(); err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				uses, err := Real{}.Uses(netip.MustParsePrefix("10.88.0.0/16"))
				assert.Equal(t, x.uses, uses)
				if name == "IPv6" && err == nil {
					uses, err = Real{}.Uses(netip.MustParsePrefix("fd00:10:88::/64"))
					assert.Equal(t, "the address fd00:10:88::1/64 of eth7", uses)
				}
				return err
			}))
		})
	}
}
