// Package firewall finds out whether the host's packet filter forwards pod traffic.
package firewall

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// A Verdict names a base chain that drops the packets forwarded for pods. The zero value means that none does.
type Verdict struct {
	Chain string
	// Certain is false if a rule that can't be judged may accept them.
	Certain bool
}

// Judge reads the rules of nft and iptables-nft, but not those of iptables-legacy. It prefers a certain verdict.
func Judge(pods netip.Prefix) (v Verdict, err error) {
	f, err := open(pods)
	if err != nil {
		return v, err
	}
	for _, f.lenient = range []bool{false, true} {
		chain, err := f.refusingChain()
		if err != nil || chain == "" {
			return v, err
		}
		v = Verdict{Chain: chain, Certain: f.lenient}
	}
	return v, nil
}

// A Direction is a kind of connection between pods and other hosts.
type Direction string

// The directions.
const (
	ToPods   Direction = "to"
	FromPods Direction = "from"
)

// Drops names a base chain that has no rule for one direction, or returns "". Traffic among pods may still pass there.
func Drops(pods netip.Prefix, d Direction) (chain string, err error) {
	f, err := open(pods)
	if err != nil {
		return "", err
	}
	f.only = d
	return f.refusingChain()
}

func open(pods netip.Prefix) (f firewall, err error) {
	f.pods = pods
	if f.conn, err = nftables.New(); err != nil {
		return f, fmt.Errorf("connecting to nftables: %w", err)
	}
	if f.chains, err = f.conn.ListChains(); err != nil {
		return f, fmt.Errorf("listing the nftables chains: %w", err)
	}
	return f, nil
}

// IsMeshDevice reports whether a device has one of the names that agent/route and agent/tunnel use.
func IsMeshDevice(name string) bool {
	return strings.HasPrefix(name, "drover-") || strings.HasPrefix(name, "drv")
}

// families has the names that nft uses.
var families = map[nftables.TableFamily]string{nftables.TableFamilyIPv4: "ip", nftables.TableFamilyINet: "inet"}

// firewall evaluates the host's nftables rules for pod traffic.
type firewall struct {
	conn    *nftables.Conn
	chains  []*nftables.Chain
	pods    netip.Prefix
	lenient bool      // rules that can't be judged count as rules for pods
	only    Direction // "" for either
}

func (f firewall) refusingChain() (string, error) {
	for _, c := range f.chains {
		family, ours := families[c.Table.Family]
		if !ours || c.Hooknum == nil || *c.Hooknum != *nftables.ChainHookForward {
			continue
		}
		if refuses, err := f.refuses(c); err != nil || refuses {
			return strings.Join([]string{family, c.Table.Name, c.Name}, " "), err
		}
	}
	return "", nil
}

// refuses reports whether a base chain drops by default and has no rule that accepts pod traffic.
func (f firewall) refuses(c *nftables.Chain) (bool, error) {
	rules, err := f.rules(c)
	if err != nil {
		return false, err
	}
	closed := c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop
	if len(rules) > 0 { // firewalld's policy is to accept, and its last rule rejects all
		last := rules[len(rules)-1]
		closed = closed || last.all && last.refuses
	}
	if !closed {
		return false, nil
	}
	accepts, err := f.accepts(c, true, nil)
	return !accepts, err
}

// accepts looks for a rule that accepts pod traffic, in a chain and the chains that it jumps to. concerned means that all pod
// traffic reaches this chain. A rule that accepts only some pod traffic counts too: its author evidently knows about the pods.
func (f firewall) accepts(c *nftables.Chain, concerned bool, above []string) (bool, error) {
	if slices.Contains(above, c.Name) {
		return false, nil
	}
	rules, err := f.rules(c)
	if err != nil {
		return false, err
	}
	for _, r := range rules {
		if r.opposite {
			continue
		}
		concerned := r.pods || r.all && concerned
		if r.accepts && concerned {
			return true, nil
		}
		next := slices.IndexFunc(f.chains, func(n *nftables.Chain) bool {
			return n.Name == r.next && n.Table.Name == c.Table.Name && n.Table.Family == c.Table.Family
		})
		if next < 0 {
			continue
		}
		if accepts, err := f.accepts(f.chains[next], concerned, append(above, c.Name)); err != nil || accepts {
			return accepts, err
		}
	}
	return false, nil
}

// rule summarises an nftables rule.
type rule struct {
	pods             bool // it matches pod addresses or devices
	opposite         bool // it matches no connection in the direction that is asked for
	all              bool // it matches every packet
	accepts, refuses bool
	next             string // the chain that it jumps to
}

func (f firewall) rules(c *nftables.Chain) ([]rule, error) {
	all, err := f.conn.GetRules(c.Table, c)
	if err != nil {
		return nil, fmt.Errorf("listing the rules of the chain %s: %w", c.Name, err)
	}
	rules := make([]rule, len(all))
	for i, r := range all {
		rules[i] = f.read(r.Exprs)
		if f.lenient && c.Name != "KUBE-FORWARD" { // its mark is only on what kube-proxy masquerades
			rules[i].addDoubt(r.Exprs)
		}
	}
	return rules, nil
}

func (f firewall) read(parts []expr.Any) rule {
	r := rule{all: true}
	var loaded expr.Any // the operand of the next comparison
	var mask []byte
	for _, part := range parts {
		switch e := part.(type) {
		case *expr.Counter, *expr.Log:
			continue
		case *expr.Verdict:
			r.accepts, r.refuses, r.next = e.Kind == expr.VerdictAccept, e.Kind == expr.VerdictDrop, e.Chain
			continue
		case *expr.Reject:
			r.refuses = true
			continue
		case *expr.Target: // an iptables target
			r.refuses = e.Name == "REJECT"
			continue
		case *expr.Match:
			if e.Name == "comment" {
				continue
			}
		case *expr.Payload, *expr.Meta:
			loaded, mask = e, nil
		case *expr.Bitwise:
			mask = e.Mask
		case *expr.Cmp:
			if e.Op == expr.CmpOpEq && f.concerns(loaded, mask, e.Data) {
				r.pods, r.opposite = true, r.opposite || !f.asksFor(loaded, e.Data)
			}
		case *expr.Lookup, *expr.Range: // the set or range may include pods
			r.pods = r.pods || isAddress(loaded) && f.asksFor(loaded, nil)
		}
		r.all = false
	}
	return r
}

// addDoubt counts a rule as one for pods if it has a match that may be true of them, and none for another device or network.
func (r *rule) addDoubt(parts []expr.Any) {
	var loaded expr.Any
	doubt, anyVerdict := false, false
	for _, part := range parts {
		meta, _ := loaded.(*expr.Meta)
		place := isAddress(loaded) || meta != nil && (meta.Key == expr.MetaKeyIIFNAME || meta.Key == expr.MetaKeyOIFNAME)
		switch e := part.(type) {
		case *expr.Ct:
			loaded, doubt = nil, doubt || e.Key == expr.CtKeyMARK
		case *expr.Meta:
			loaded, doubt = e, doubt || !slices.Contains([]expr.MetaKey{expr.MetaKeyIIFNAME, expr.MetaKeyOIFNAME, expr.MetaKeyL4PROTO, expr.MetaKeyNFPROTO}, e.Key)
		case *expr.Payload:
			loaded, doubt = e, doubt || e.Base == expr.PayloadBaseTransportHeader && e.Len == 2 // a port
		case *expr.Match:
			doubt = doubt || !slices.Contains([]string{"comment", "conntrack", "state", "icmp"}, e.Name)
		case *expr.Lookup:
			doubt, anyVerdict = doubt || place, anyVerdict || loaded != nil && e.IsDestRegSet
		case *expr.Cmp:
			if place && e.Op == expr.CmpOpEq && !r.pods {
				return
			}
			doubt = doubt || place
		}
	}
	r.pods, r.accepts = r.pods || doubt, r.accepts || anyVerdict
}

// concerns reports whether comparing the loaded operand with value matches pod traffic.
func (f firewall) concerns(loaded expr.Any, mask, value []byte) bool {
	if meta, ok := loaded.(*expr.Meta); ok {
		device := string(value)
		return (meta.Key == expr.MetaKeyIIFNAME || meta.Key == expr.MetaKeyOIFNAME) && IsMeshDevice(device)
	}
	if !isAddress(loaded) || len(value) > 4 {
		return false
	}
	bits := 8 * len(value) // for a prefix of whole bytes, only those bytes are loaded
	if mask != nil {
		bits, _ = net.IPMask(mask).Size()
	}
	var network [4]byte
	copy(network[:], value)
	return netip.PrefixFrom(netip.AddrFrom4(network), bits).Overlaps(f.pods)
}

// asksFor reports whether a match of pod traffic is in the direction that is asked for. What comes from the overlay goes to a pod.
func (f firewall) asksFor(loaded expr.Any, value []byte) bool {
	var from bool
	switch e := loaded.(type) {
	case *expr.Payload:
		from = e.Offset == 12
	case *expr.Meta:
		from = (e.Key == expr.MetaKeyIIFNAME) == strings.HasPrefix(string(value), "drv")
	}
	return f.only == "" || from == (f.only == FromPods)
}

// isAddress reports whether the operand is the source or destination of an IPv4 header (RFC 791, section 3.1).
func isAddress(loaded expr.Any) bool {
	p, ok := loaded.(*expr.Payload)
	return ok && p.Base == expr.PayloadBaseNetworkHeader && (p.Offset == 12 || p.Offset == 16)
}
