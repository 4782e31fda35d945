//go:build root

package doctor

import (
	"fmt"
	"net"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

func TestOverlayPortThatIsTaken(t *testing.T) {
	for name, x := range map[string]struct {
		backend state.Backend
		port    uint16
		setup   string // command that creates a device
		taken   int    // port that a program has bound
		refused string
	}{
		"free":                           {state.VXLAN, 4789, `true`, 0, ""},
		"free for WireGuard":             {state.WireGuard, 51820, `true`, 0, ""},
		"a program":                      {state.VXLAN, 4790, `true`, 4790, "UDP port 4790, for VXLAN: address already in use"},
		"a VXLAN that shares":            {state.VXLAN, 4789, `ip link add v type vxlan id 4096 dstport 4789; ip link set v up`, 0, ""},
		"a VXLAN that doesn't":           {state.VXLAN, 4789, `ip link add v type vxlan external dstport 4789; ip link set v up`, 0, "UDP port 4789, for VXLAN: address already in use"},
		"another WireGuard":              {state.WireGuard, 51820, `true`, 51820, "UDP port 51820, for WireGuard: "},
		"another one at the second port": {state.WireGuard, 51820, `true`, 51821, "UDP port 51821, for WireGuard: "},
		"drover's":                       {state.WireGuard, 51820, `ip link add drover-wg1 type bridge; ip link set drover-wg1 up`, 51821, ""},
		"VXLAN's within WireGuard":       {state.WireGuard, 51820, `true`, 4789, "UDP port 4789, for VXLAN"},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, inNamespaces(unix.CLONE_NEWNET, func() error {
				if out, err := exec.Command("sh", "-ec", x.setup).CombinedOutput(); err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				if x.taken != 0 {
					other, err := net.ListenUDP("udp4", &net.UDPAddr{Port: x.taken})
					if err != nil {
						return err
					}
					defer other.Close()
				}
				for range 2 { // the check must release the port
					err := Real{}.Try(OverlayPort, Config{Overlay: x.backend, OverlayPort: x.port})
					if x.refused == "" {
						assert.NoError(t, err)
					} else {
						assert.ErrorContains(t, err, x.refused)
					}
				}
				return nil
			}))
		})
	}
}
