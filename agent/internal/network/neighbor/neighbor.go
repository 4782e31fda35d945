// Package neighbor makes a node's pods appear on an Ethernet. The kernel answers ARP and IPv6 neighbor solicitations for them
// from proxy entries, also while no agent runs. When a pod arrives, the agent tells the other hosts to update their caches.
package neighbor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/state"
)

// announcements is how often an address is announced, because a broadcast can be lost.
const announcements = 3

// A Proxy answers for the pods of one node, and may answer for LoadBalancer addresses.
type Proxy struct {
	Node      string
	Interface string // "" is off
	// LoadBalancerNodes may answer for LoadBalancer addresses, in order of preference.
	LoadBalancerNodes []string
	Members           func() []gossip.Member
	ServesServices    func() bool
	State             follow.State
	Log               *slog.Logger

	announced map[netip.Addr]int
	seen      map[string]time.Time // when each node was last alive
}

// Run follows the state until ctx ends. Without an interface, it only removes the entries of an earlier configuration.
func (p *Proxy) Run(ctx context.Context) {
	if p.Interface == "" {
		if err := Remove(); err != nil {
			p.Log.Warn("could not remove old proxy neighbor entries", "err", err)
		}
		return
	}
	(&follow.Loop[[]netip.Addr]{
		Name: "neighbors.interface " + p.Interface, State: p.State, Plan: p.plan, Apply: p.apply, Every: time.Second, Log: p.Log,
	}).Run(ctx)
}

func (p *Proxy) plan(v state.View) (addrs []netip.Addr) {
	for _, pod := range v.PodsAt(p.Node) {
		addrs = append(addrs, pod.Addrs()...)
	}
	if p.leads(time.Now()) && p.ServesServices() {
		addrs = append(addrs, loadBalancers(v)...)
	}
	return addrs
}

func (p *Proxy) apply(_ context.Context, addrs []netip.Addr) error {
	link, err := netlink.LinkByName(p.Interface)
	if err != nil {
		return errors.Join(err, Remove())
	}
	device := link.Attrs()
	if device.EncapType != "ether" {
		return errors.Join(errors.New("it is not an Ethernet interface"), Remove())
	}
	errs := []error{enable(device.Name, slices.ContainsFunc(addrs, netip.Addr.Is6)), setEntries(device.Index, addrs)}
	announced := make(map[netip.Addr]int, len(addrs))
	for _, addr := range addrs {
		if announced[addr] = p.announced[addr]; announced[addr] == announcements {
			continue
		}
		if err := announce(device, addr); err != nil {
			errs = append(errs, fmt.Errorf("announcing %s: %w", addr, err))
		} else {
			announced[addr]++
		}
	}
	p.announced = announced
	return errors.Join(errs...)
}

// enable makes the kernel answer from proxy entries, and without its default delay of up to 0.8 s.
func enable(device string, ipv6 bool) error {
	settings := map[string]string{"ipv4/neigh/" + device + "/proxy_delay": "0"}
	if ipv6 {
		settings["ipv6/neigh/"+device+"/proxy_delay"] = "0"
		settings["ipv6/conf/all/proxy_ndp"] = "1" // the device's own setting does not cover unicast solicitations
	}
	for name, value := range settings {
		path := "/proc/sys/net/" + name
		if now, err := os.ReadFile(path); err == nil && strings.TrimSpace(string(now)) == value {
			continue
		}
		if err := os.WriteFile(path, []byte(value), 0); err != nil {
			return err
		}
	}
	return nil
}
