package preflight

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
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

// detourTable is the table that package route adds to a pod, and that a move does carry.
const detourTable = "drover-detours"

// When package route attaches a kubelet's pod, it parks the CNI plugin's device and saves its routes in a table. The target has its own.
const parkedDevice, savedRoutes = "parked0", 8800

// checkRules finds firewall rules inside the pod.
func (sc *scanner) checkRules(c *container, ns netns.NsHandle) error {
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns)))
	if err != nil {
		return fmt.Errorf("listing the pod's packet filters: %w", err)
	}
	tables, err := conn.ListTables()
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EPROTONOSUPPORT) { // the kernel lacks nf_tables
		return fmt.Errorf("listing the pod's packet filters: %w", err)
	}
	if slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name != detourTable }) {
		sc.refuseContainer(c, "remove them, or filter outside the pod", "the pod's network has nftables rules, which would be lost")
	}
	for _, list := range []string{"ip_tables_names", "ip6_tables_names"} {
		if names, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", c.Init, list)); err == nil && strings.TrimSpace(string(names)) != "" {
			// A legacy table lasts as long as its network namespace, even without rules.
			sc.refuseContainer(c, "filter outside the pod; then recreate it or, outside Kubernetes, move it once with --restart",
				"the pod's network has an %stables-legacy table, whose rules would be lost", strings.TrimSuffix(list, "_tables_names"))
		}
	}
	return nil
}
