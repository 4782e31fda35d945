package preflight

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// checkOpenPorts notes a socket that the process could create only because a pod's sysctls let every user do so. port is its
// local port, or 0.
func (sc *scanner) checkOpenPorts(p *process, protocol string, port uint16) {
	lowPort := port > 0 && port < 1024 && !p.status.hasCapability("CapPrm", unix.CAP_NET_BIND_SERVICE)
	if lowPort || strings.HasPrefix(protocol, "PING") {
		sc.relies(p, preserve.OpenPorts)
	}
}
