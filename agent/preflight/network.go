package preflight

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/internal/sys/ruleset"
)

// standardDevices exist in every pod on every node. The kernel creates fallbackDevices, which are down, in every namespace once
// their module is loaded.
func standardDevices() []string { return []string{"lo", "eth0"} }

func fallbackDevices() []string {
	return []string{"tunl0", "gre0", "gretap0", "erspan0", "ip_vti0", "ip6_vti0", "sit0", "ip6tnl0", "ip6gre0"}
}

// checkNetwork checks the pod's sockets, and finds changes that the pod made to its network. The network is not dumped but
// recreated on the target, so such changes would be silently lost.
func (sc *scanner) checkNetwork() error {
	path := sc.netns
	if path == "" {
		path = fmt.Sprintf("/proc/%d/ns/net", sc.containers[0].Init)
	}
	ns, err := netns.GetFromPath(path)
	if err != nil {
		return fmt.Errorf("opening the pod's network namespace: %w", err)
	}
	defer ns.Close()
	if err := sc.checkSockets(ns); err != nil {
		return err
	}
	handle, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("listing the pod's network devices: %w", err)
	}
	defer handle.Close()
	links, err := handle.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("listing the pod's network devices: %w", err)
	}
	first := sc.containers[0]
	for _, link := range links {
		a := link.Attrs()
		if a.Name == parkedDevice && a.RawFlags&unix.IFF_UP == 0 {
			continue
		}
		if !slices.Contains(standardDevices(), a.Name) && !slices.Contains(fallbackDevices(), a.Name) {
			sc.refuseContainer(first, "remove it, or create it outside the pod", "the pod's network has the device %s (%s), which would be lost", a.Name, link.Type())
		}
	}
	if err := sc.checkNetworkConfig(handle); err != nil {
		return fmt.Errorf("listing the pod's addresses and routes: %w", err)
	}
	return sc.checkRules(first, ns)
}

// When package route attaches a kubelet's pod, it parks the CNI plugin's device and saves its routes in a table. The target has its own.
const parkedDevice, savedRoutes = "parked0", 8800

// checkRules checks that the firewall rules inside the pod can be copied.
func (sc *scanner) checkRules(c *container, ns netns.NsHandle) error {
	const fix = "change those rules, or filter outside the pod"
	rules, err := ruleset.Read(int(ns))
	switch {
	case errors.Is(err, ruleset.ErrUnmovable):
		sc.refuseContainer(c, fix, "the pod's packet filter has %v", err)
		return nil
	case err != nil:
		return fmt.Errorf("reading the pod's packet filter: %w", err)
	case rules.IsZero():
		return nil
	}
	zoned, err := conntrack.ZonedIn(int(ns))
	if errors.Is(err, conntrack.ErrUnsupported) {
		sc.refuseContainer(c, "install that module", "the pod's packet filter tracks connections, and %v", err)
	} else if err != nil {
		return err
	}
	if i := slices.IndexFunc(zoned, func(f conntrack.Flow) bool { return f.State == conntrack.Established }); i >= 0 {
		sc.refuseContainer(c, fix, "the pod's packet filter tracks the TCP connection to %v in a zone, which a move can't keep", zoned[i].Orig.Dst)
	}
	if err := rules.Try(); err != nil {
		sc.refuseContainer(c, fix, "the pod's packet filter depends on something that can't be copied, such as an ipset or a flowtable (%v)", err)
		return nil
	}
	sc.report.Ruleset = rules
	sc.relies(nil, preserve.PacketFilter)
	return nil
}
