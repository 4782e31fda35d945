package route

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"regexp"
	"sync"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// Errors that callers may want to tell apart.
var (
	// ErrNoPod means that this host has no pod with that uid.
	ErrNoPod = errors.New("no such pod at this host")
	// ErrForeign means that an object with that name exists and does not belong to drover.
	ErrForeign = errors.New("exists and is not drover's")
)

// Config configures a Router.
type Config struct {
	Node     string       // name of this node
	Underlay netip.Addr   // IPv4 address of this host that its peers reach; tunnels start and end there
	PodCIDR  netip.Prefix // IPv4; all pod addresses of the mesh
	VNI      int          // VXLAN network identifier; 0 means DefaultVNI
	Port     int          // UDP port of the overlay; 0 means DefaultPort
	// Tunnelled is the per-packet overhead of the tunnels under the overlay, in bytes, or 0 if there are none. With tunnels,
	// overlay packets leave this host only through the devices passed to Set.
	Tunnelled int
	// NodeCIDR is the network for nodes behind NAT, if it is known. If it contains Underlay, Open gives the host that address.
	NodeCIDR netip.Prefix
	// Gateway lets hosts outside the mesh reach any pod through this node. Pods see this node's address and reply through it.
	Gateway bool
	// Ethernet means that all nodes share one Ethernet segment, which carries pod packets directly instead of over VXLAN.
	Ethernet bool
	NetNS    string       // path of the host's network namespace; "" means that of the thread that calls Open
	NamesDir string       // where pod namespaces are bound; "" means /run/netns, as for `ip netns`. Names with "drover-" are reserved.
	Log      *slog.Logger // nil discards
}

func (c *Config) complete() error {
	switch {
	case c.Node == "":
		return errors.New("route: no node name")
	case !c.Underlay.Is4():
		return fmt.Errorf("route: underlay address %v: need an IPv4 address of this host", c.Underlay)
	case !c.PodCIDR.Addr().Is4() || c.PodCIDR.Masked() != c.PodCIDR:
		return fmt.Errorf("route: pod CIDR %v: need an IPv4 network without host bits", c.PodCIDR)
	case c.PodCIDR.Contains(c.Underlay):
		return fmt.Errorf("route: underlay address %v lies in the pod CIDR %v: choose another pod CIDR", c.Underlay, c.PodCIDR)
	case c.VNI < 0 || c.VNI >= 1<<24:
		return fmt.Errorf("route: VNI %d: need 1 to %d", c.VNI, 1<<24-1)
	case c.Port < 0 || c.Port > 0xffff:
		return fmt.Errorf("route: UDP port %d: need 1 to 65535", c.Port)
	}
	c.defaults()
	return nil
}

func (c *Config) defaults() {
	if c.VNI == 0 {
		c.VNI = DefaultVNI
	}
	if c.Port == 0 {
		c.Port = DefaultPort
	}
	if c.NamesDir == "" {
		c.NamesDir = "/run/netns"
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
}

// Router programs one host. Its methods may be called concurrently.
type Router struct {
	cfg  Config
	ns   netns.NsHandle
	host *netlink.Handle // in ns

	setting sync.Mutex // held by a Set
	making  sync.Mutex // held while a pod's devices are made or removed
	closed  bool       // guarded by setting and making together
	clients clients    // guarded by setting
	trouble string     // last error from setClients; guarded by setting

	clusterFilter clusterFilter // guarded by setting
	anchors       anchorFilter  // guarded by setting
	ruling        sync.Mutex    // held while the routing rules are reconciled
	pausing       sync.Mutex    // held by unmasquerade

	closing sync.WaitGroup // sockets being closed in the background

	holds holdCounter

	redirecting sync.Mutex // held while the overlay device's filters are reconciled
	noRedirects bool       // it is known to have none; guarded by redirecting

	// mu guards the state below. It is held while one pod's routes are written (about 0.1 ms), so that the routes always match
	// the state.
	mu       sync.Mutex
	desired  index                // of the last Set
	overlay  int                  // index of the overlay device, 0 before the first Set
	mtu      int                  // of the overlay and of every pod's devices
	pods     map[string]*endpoint // local pods by uid
	at       map[netip.Addr]*endpoint
	sentOn   map[netip.Addr]netip.Addr // forwarding address of each pod that left after a Divert
	remnants map[uint32]*endpoint      // by ID
}

// Open creates a Router for the host and reads back the kernel state that an earlier Router left. It programs no routes yet. It
// sets net.ipv4.ip_forward and net.netfilter.nf_conntrack_tcp_be_liberal to 1. It sets net.ipv4.conf.all.rp_filter to 0, after
// copying the old value to each device. The caller closes the Router.
func Open(ctx context.Context, cfg Config) (*Router, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	r := newRouter(cfg)
	if err := r.enter(); err != nil {
		return nil, err
	}
	for _, step := range []func(context.Context) error{r.forwarding, r.adopt} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	if cfg.NodeCIDR.Contains(cfg.Underlay) {
		if err := r.prepareNodes(cfg.NodeCIDR); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	return r, nil
}

func newRouter(cfg Config) *Router {
	return &Router{
		cfg: cfg, pods: map[string]*endpoint{}, at: map[netip.Addr]*endpoint{}, sentOn: map[netip.Addr]netip.Addr{}, remnants: map[uint32]*endpoint{},
	}
}

func (r *Router) enter() (err error) {
	if r.cfg.NetNS == "" {
		r.ns, err = netns.Get()
	} else {
		r.ns, err = netns.GetFromPath(r.cfg.NetNS)
	}
	if err != nil {
		return fmt.Errorf("opening the host's network namespace: %w", err)
	}
	if r.host, err = netlink.NewHandleAt(r.ns, unix.NETLINK_ROUTE); err != nil {
		return errors.Join(fmt.Errorf("opening netlink: %w", err), r.ns.Close())
	}
	return nil
}

// forwarding sets the host-wide sysctls, including IPv6 forwarding if pods use IPv6. Teardown does not reset them, because
// other software may rely on them by then.
func (r *Router) forwarding(context.Context) error {
	return inside(r.ns, func() error {
		if r.cidr6().IsValid() {
			if err := forwardIPv6(r.cfg.Log); err != nil {
				return fmt.Errorf("forwarding IPv6: %w", err)
			}
		}
		if err := filterByDevice(); err != nil {
			return err
		}
		// When a pod returns to a host, conntrack there has missed part of the pod's connections. It would mark the remaining
		// packets as invalid, and firewalld and kube-proxy drop those.
		if err := (sysctl{"netfilter/nf_conntrack_tcp_be_liberal", "1"}).write(); err != nil {
			return err
		}
		return sysctl{"ipv4/ip_forward", "1"}.write()
	})
}

// Close releases the Router's resources in this process. The data plane stays and keeps forwarding.
func (r *Router) Close() error {
	r.setting.Lock()
	defer r.setting.Unlock()
	r.making.Lock()
	defer r.making.Unlock()
	if r.closed {
		return nil
	}
	r.closed = true
	pods := append(r.endpoints(), r.allRemnants()...)
	r.mu.Lock()
	r.pods, r.remnants = map[string]*endpoint{}, map[uint32]*endpoint{}
	r.mu.Unlock()
	var errs []error
	for _, ep := range pods {
		errs = append(errs, ep.use(ep.close))
	}
	r.closing.Wait()
	r.host.Close()
	return errors.Join(append(errs, r.ns.Close())...)
}

// Teardown removes everything that this package creates on the host: pod devices and namespaces, routes, rules and the overlay
// device. Pod traffic stops at once, and no RST or FIN is sent. The sysctls set by Open and Set stay. An attached pod that has never
// moved is detached.
func (r *Router) Teardown(ctx context.Context) error {
	r.setting.Lock()
	defer r.setting.Unlock()
	if r.closed {
		return errors.New("tearing routes down: the router is closed")
	}
	var stayed []string
	r.mu.Lock()
	for _, ep := range r.pods {
		if ep.attached && !ep.diverted.IsValid() && !ep.held {
			stayed = append(stayed, ep.uid)
		}
		ep.diverted = netip.Addr{} // leave no forwarding route behind
	}
	r.mu.Unlock()
	have, err := r.kernelRoutes()
	errs, routed := []error{err}, r.concerned(have)
	for _, uid := range stayed {
		if err := r.DetachPod(ctx, uid); !errors.Is(err, errMoved) {
			errs = append(errs, err)
		}
	}
	for _, ep := range r.endpoints() {
		errs = append(errs, r.RemovePod(ctx, ep.uid))
	}
	errs = append(errs, r.removeOrphans()) // the devices of remnants too, so that these send no reset
	for _, ep := range r.allRemnants() {
		errs = append(errs, ep.use(func() error { return r.removeRemnant(ep) }))
	}
	r.mu.Lock()
	r.desired, r.overlay, r.mtu, r.sentOn = index{}, 0, 0, map[netip.Addr]netip.Addr{}
	r.mu.Unlock()
	errs = append(errs, r.removeOverlay(), r.removeRules(), r.removeRoutes(), r.removeClients(), r.removeOwnAddress())
	r.clusterFilter = clusterFilter{}
	errs = append(errs, r.setProxies(routed), nft.RemoveTable(int(r.ns), clustersTable()), nft.RemoveTable(int(r.ns), anchorsTable()))
	return errors.Join(errs...)
}

// removeOrphans removes devices without a namespace and namespaces without a device, left by an agent that was killed.
func (r *Router) removeOrphans() error {
	links, err := r.host.LinkList()
	errs := []error{err}
	for _, link := range links {
		if rec, ok := parseRecord(link.Attrs().Alias); ok && rec.describes(link) {
			errs = append(errs, wrap(r.host.LinkDel(link), "removing device %s", link.Attrs().Name))
		}
	}
	names, err := filepath.Glob(filepath.Join(r.cfg.NamesDir, namePrefix+"*"))
	errs = append(errs, err)
	for _, path := range names {
		errs = append(errs, removeNamespace(path))
	}
	return errors.Join(errs...)
}

func (r *Router) endpoints() []*endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]*endpoint, 0, len(r.pods))
	for _, ep := range r.pods {
		all = append(all, ep)
	}
	return all
}

// endpoint looks up a local pod.
func (r *Router) endpoint(uid string) (*endpoint, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ep := r.pods[uid]; ep != nil {
		return ep, nil
	}
	return nil, fmt.Errorf("pod %s: %w", uid, ErrNoPod)
}

var uidPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)

func checkPod(uid string, addr netip.Addr, cidr, cidr6 netip.Prefix) error {
	if !uidPattern.MatchString(uid) {
		return fmt.Errorf("pod uid %q: need 1 to 63 letters, digits, '.', '_' or '-'", uid)
	}
	if addr.Is6() {
		cidr = cidr6
	}
	if !cidr.Contains(addr) {
		return fmt.Errorf("pod %s: address %v is not in the pod CIDR %v", uid, addr, cidr)
	}
	return nil
}
