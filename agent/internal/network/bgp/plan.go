package bgp

import (
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// linger is how long a node keeps a backup route for a pod that has left. A move can be quicker than the routers are at passing
// on the target's route.
const linger = 10 * time.Second

// A rank orders the routes of several nodes to one address. The lowest wins. It is sent as the route's MED.
type rank uint32

const (
	// anycast is for addresses that every node serves alike.
	anycast rank = 0
	// backup is for the end of a move that does not own the pod. It forwards packets to the owner.
	backup rank = 2_000_000_000
)

// ownerAt returns the rank of a pod's owner. A later epoch wins, so after a failover routers prefer the new owner to the route
// that graceful restart keeps for the lost node.
func ownerAt(epoch uint64) rank { return backup - rank(min(epoch, uint64(backup))) }

// routes is what a node announces.
type routes map[netip.Prefix]rank

func (r routes) add(rank rank, addrs ...netip.Addr) {
	for _, a := range addrs {
		if a.IsValid() {
			r[netip.PrefixFrom(a, a.BitLen())] = rank
		}
	}
}

// A planner derives a node's routes from successive views.
type planner struct {
	node           string
	announce       []configs.Announcement
	servesServices func() bool
	// leftAt has the pods that are or recently were here, by UID. The time is zero until the pod has left.
	leftAt map[string]time.Time
}

func newPlanner(c Config) *planner {
	return &planner{node: c.Node, announce: c.BGP.Announce, servesServices: c.ServesServices, leftAt: map[string]time.Time{}}
}

func (p *planner) plan(v state.View, now time.Time) routes {
	r := routes{}
	for _, kind := range p.announce {
		switch kind {
		case configs.AnnouncePods:
			p.addPods(r, v, now)
		case configs.AnnouncePodCIDR:
			r[v.PodCIDR()], r[v.PodCIDR6()] = anycast, anycast
			delete(r, netip.Prefix{})
		case configs.AnnounceClusterIPs:
			p.addServices(r, v, func(a state.ServiceAddress) netip.Addr { return a.ClusterIP })
		case configs.AnnounceLoadBalancers:
			p.addServices(r, v, func(a state.ServiceAddress) netip.Addr { return a.LoadBalancerIP })
		}
	}
	return r
}

// addServices ignores where the endpoints are. A connection is translated on the node that it came in by, so its path must not
// change with a move.
func (p *planner) addServices(r routes, v state.View, pick func(state.ServiceAddress) netip.Addr) {
	for _, service := range v.Objects(state.ObjectService) {
		if a, ok := v.ServiceAddress(service.Key()); ok && p.servesServices() {
			r.add(anycast, pick(a))
		}
	}
}

func (p *planner) addPods(r routes, v state.View, now time.Time) {
	for uid, left := range p.leftAt {
		if left.IsZero() {
			left, p.leftAt[uid] = now, now // undone below if the pod is still here
		}
		if pod, ok := v.PodByUID(uid); ok && now.Sub(left) < linger {
			r.add(backup, pod.Addrs()...)
		} else {
			delete(p.leftAt, uid)
		}
	}
	for _, m := range v.OpenMigrations() {
		if pod, ok := v.PodByUID(m.UID); ok && (m.Source == p.node || m.Target == p.node) {
			r.add(backup, pod.Addrs()...)
		}
	}
	for _, pod := range v.PodsAt(p.node) {
		r.add(ownerAt(pod.Epoch), pod.Addrs()...)
		p.leftAt[pod.UID] = time.Time{}
	}
}
