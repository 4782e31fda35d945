//go:build root

package route

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
)

// addRule adds a rule of another program. Without a priority, the kernel puts it ahead of all but the local table's.
func (s *site) addRule(table, priority int, edit func(*netlink.Rule)) (remove func()) {
	s.t.Helper()
	rule := netlink.NewRule()
	rule.Table, rule.Priority = table, priority
	if edit != nil {
		edit(rule)
	}
	require.NoError(s.t, s.nl.RuleAdd(rule))
	return func() { require.NoError(s.t, s.nl.RuleDel(rule)) }
}

func (s *site) firstPriority() int {
	s.t.Helper()
	rules, err := s.nl.RuleListFiltered(netlink.FAMILY_V4, &netlink.Rule{Table: TableHere}, netlink.RT_FILTER_TABLE)
	require.NoError(s.t, err)
	require.Len(s.t, rules, 1)
	return rules[0].Priority
}

func TestRulesStayAheadOfAVPN(t *testing.T) {
	for name, vpn := range map[string]struct {
		priority int
		edit     func(*netlink.Rule)
	}{
		"Tailscale": {priority: 5270},
		"wg-quick":  {priority: -1, edit: func(r *netlink.Rule) { r.Mark, r.Invert = 51820, true }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "ams", "fra")
			ams, fra := w.sites[0], w.sites[1]
			owners := map[int]string{5: "fra"}
			w.set(owners)
			fra.pod(5, false).echo(7)
			for _, s := range w.sites {
				gateway := s.cfg.Underlay.As4()
				gateway[3] = 254
				all := &netlink.Route{Table: 52, Dst: prefixOf(netip.MustParsePrefix("0.0.0.0/0")), Gw: gateway[:]}
				require.NoError(t, s.nl.RouteAdd(all))
				defer func() { require.NoError(t, s.nl.RouteDel(all)) }()
			}
			stopAms, stopFra := ams.addRule(52, vpn.priority, vpn.edit), fra.addRule(52, vpn.priority, vpn.edit)
			w.set(owners)
			require.Equal(t, ams.cfg.Underlay, ams.reaches(podAddr(5), 7))

			settled := ams.dump()
			w.set(owners)
			require.Equal(t, settled, ams.dump())

			stopAms()
			stopFra()
			w.set(owners)
			require.Equal(t, TableHere, ams.firstPriority())
		})
	}
}

func TestRulesStayBehindTheLocalTableAndOtherProgramsMarks(t *testing.T) {
	w := newWorld(t, "ams")
	ams := w.sites[0]
	defer ams.addRule(2004, 900, func(r *netlink.Rule) { r.Mark = 0x200 })()
	w.set()
	require.Equal(t, TableHere, ams.firstPriority())

	defer ams.addRule(255, 100, nil)()
	defer ams.addRule(52, 50, nil)()
	defer ams.addRule(53, 103, nil)()
	defer ams.addRule(54, 200, nil)()
	w.set()
	require.Greater(t, ams.firstPriority(), 100)
	require.Less(t, ams.firstPriority(), 200)
}

func TestALinkTooNarrowForIPv6RefusesOnlyIPv6(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	ams, fra := w.sites[0], w.sites[1]
	owners := map[int]string{5: "fra"}
	w.set(owners)
	fra.pod(5, false).echo(7)
	setMTU := func(mtu int) {
		link, err := fra.nl.LinkByName("wan")
		require.NoError(t, err)
		require.NoError(t, fra.nl.LinkSetMTU(link, mtu))
		w.set(owners)
	}
	setMTU(1280)
	ams.reaches(podAddr(5), 7)
	_, err := fra.r.PreparePod(t.Context(), uidOf(6), podAddrs(6), false)
	require.ErrorContains(t, err, "pods' MTU on this node is 1230, and IPv6 needs 1280")
	_, err = fra.r.PreparePod(t.Context(), uidOf(6), podAddrs(6)[:1], false)
	require.NoError(t, err)

	setMTU(1500)
	ams.reaches(podAddr6(5), 7)
}
