package route

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// rules returns the policy routing rules for our tables, without their priorities.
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
		rule.Family, rule.Protocol = netlink.FAMILY_V4, Protocol
	}
	if r.cidr6().IsValid() {
		for _, rule := range []netlink.Rule{*here, *mesh} {
			rule.Family = netlink.FAMILY_V6
			all = append(all, &rule)
		}
	}
	return all
}

// firstPriority returns the priority of our first rule: its table's number, unless a rule ahead of that could take pods' packets.
// A VPN's does. No fixed number beats them all, because wg-quick has the kernel put its rules ahead of all others.
func firstPriority(others []netlink.Rule) int {
	const count = tableNodes - TableHere + 1
	first, local := TableHere, 0
	for _, rule := range others {
		if rule.Table == unix.RT_TABLE_LOCAL && rule.Mark == 0 {
			local = max(local, rule.Priority) // the host's own addresses must win
		}
	}
	for _, rule := range others {
		selective := !rule.Invert && (rule.Mark != 0 || rule.IifName != "" || rule.OifName != "")
		if rule.Table != unix.RT_TABLE_UNSPEC && !selective && rule.Priority-count > local {
			first = min(first, rule.Priority-count)
		}
	}
	return first
}

// setRules adds missing rules, and removes unwanted rules that have our protocol or point to our tables.
func (r *Router) setRules() error { return r.reconcileRules(r.rules, false) }

// reconcileRules does that either for tableNodes or for all other tables. The rules get the order of their tables.
func (r *Router) reconcileRules(rules func() []*netlink.Rule, nodes bool) error {
	r.ruling.Lock()
	defer r.ruling.Unlock()
	have, others, err := r.listRules()
	if err != nil {
		return err
	}
	var errs []error
	first := firstPriority(others)
	have = slices.DeleteFunc(have, func(rule netlink.Rule) bool { return (rule.Table == tableNodes) != nodes })
	for _, want := range rules() {
		want.Priority = first + want.Table - TableHere
		if i := indexRule(have, want); i >= 0 {
			have = append(have[:i], have[i+1:]...)
			continue
		}
		errs = append(errs, wrap(r.host.RuleAdd(want), "adding the rule for table %d", want.Table))
	}
	return errors.Join(append(errs, r.deleteRules(have))...)
}

func (r *Router) removeRules() error {
	have, _, err := r.listRules()
	return errors.Join(err, r.deleteRules(have))
}

func (r *Router) listRules() (ours, others []netlink.Rule, _ error) {
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		all, err := r.host.RuleList(family)
		if errors.Is(err, unix.EAFNOSUPPORT) { // the family is unsupported, so it has no rules
			continue
		} else if err != nil {
			return nil, nil, fmt.Errorf("listing rules: %w", err)
		}
		for _, rule := range all {
			if rule.Protocol == Protocol || rule.Table >= TableHere && rule.Table <= TableTunnels {
				ours = append(ours, rule)
			} else {
				others = append(others, rule)
			}
		}
	}
	return ours, others, nil
}

func (r *Router) deleteRules(rules []netlink.Rule) error {
	var errs []error
	for _, rule := range slices.Backward(rules) { // what remains must not overtake a rule that replaces its predecessor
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
