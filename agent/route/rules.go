package route

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// rules returns the policy routing rules for our tables. Each rule's priority is its table's number.
func (r *Router) rules() []*netlink.Rule {
	here, mesh, peers := netlink.NewRule(), netlink.NewRule(), netlink.NewRule()
	here.Table, here.IifName = TableHere, Device
	mesh.Table = TableMesh
	peers.Table, peers.Src = TablePeers, prefixOf(r.cfg.PodCIDR)
	all := []*netlink.Rule{here, mesh, peers}
	if r.cfg.Tunnelled > 0 {
		tunnels, port := netlink.NewRule(), uint16(r.cfg.Port)
		tunnels.Table, tunnels.IifName = TableTunnels, "lo" // locally generated packets
		tunnels.IPProto, tunnels.Dport = unix.IPPROTO_UDP, netlink.NewRulePortRange(port, port)
		all = append(all, tunnels)
	}
	all = append(all, r.anchorRules()...)
	all = append(all, r.clusterRules()...)
	for _, rule := range all {
		rule.Priority, rule.Family, rule.Protocol = rule.Table, netlink.FAMILY_V4, Protocol
	}
	if r.cidr6().IsValid() {
		for _, rule := range []netlink.Rule{*here, *mesh} {
			rule.Family = netlink.FAMILY_V6
			all = append(all, &rule)
		}
	}
	return all
}

// setRules adds missing rules, and removes unwanted rules that have our protocol or point to our tables.
func (r *Router) setRules() error {
	r.ruling.Lock()
	defer r.ruling.Unlock()
	have, err := r.ourRules()
	if err != nil {
		return err
	}
	var errs []error
	for _, want := range r.rules() {
		if i := indexRule(have, want); i >= 0 {
			have = append(have[:i], have[i+1:]...)
			continue
		}
		errs = append(errs, wrap(r.host.RuleAdd(want), "adding the rule for table %d", want.Table))
	}
	return errors.Join(append(errs, r.deleteRules(have))...)
}

func (r *Router) removeRules() error {
	have, err := r.ourRules()
	return errors.Join(err, r.deleteRules(have))
}

func (r *Router) ourRules() ([]netlink.Rule, error) {
	var ours []netlink.Rule
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		all, err := r.host.RuleList(family)
		if errors.Is(err, unix.EAFNOSUPPORT) { // the family is unsupported, so it has no rules
			continue
		} else if err != nil {
			return nil, fmt.Errorf("listing rules: %w", err)
		}
		for _, rule := range all {
			if rule.Protocol == Protocol || rule.Table >= TableHere && rule.Table <= TableTunnels {
				ours = append(ours, rule)
			}
		}
	}
	return ours, nil
}

func (r *Router) deleteRules(rules []netlink.Rule) error {
	var errs []error
	for _, rule := range rules {
		errs = append(errs, wrap(r.host.RuleDel(&rule), "removing rule %v", rule))
	}
	return errors.Join(errs...)
}

func indexRule(rules []netlink.Rule, want *netlink.Rule) int {
	for i, have := range rules {
		if have.String() == want.String() && have.Family == want.Family && have.Protocol == want.Protocol && have.IifName == want.IifName && have.OifName == want.OifName && have.Mark == 0 &&
			have.IPProto == want.IPProto && reflect.DeepEqual(have.Dport, want.Dport) {
			return i
		}
	}
	return -1
}
