package service

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// affinity makes the kernel remember clients. As in kube-proxy, each endpoint has a set of them, which goes when the endpoint does.
type affinity struct {
	port    frontend // the cluster IP's; all frontends of a Service's port share the sets
	timeout time.Duration
	strict  bool // a client may only return to a preferred endpoint
}

// affinityTimeout tolerates the values that Kubernetes refuses, because earlier releases have accepted any.
func affinityTimeout(c *corev1.SessionAffinityConfig) time.Duration {
	const longest = 86400
	seconds := corev1.DefaultClientIPServiceAffinitySeconds
	if c != nil && c.ClientIP != nil && c.ClientIP.TimeoutSeconds != nil && *c.ClientIP.TimeoutSeconds > 0 {
		seconds = min(*c.ClientIP.TimeoutSeconds, longest)
	}
	return time.Duration(seconds) * time.Second
}

func (a affinity) setOf(endpoint netip.AddrPort) string {
	return fmt.Sprintf("clients-%s-%d-%d-%s", a.port.addr, a.port.protocol, a.port.port, endpoint.Addr())
}

// remembering returns the endpoints to which clients return. They include the preferred ones.
func (b backends) remembering() []netip.AddrPort {
	switch {
	case b.affinity.timeout == 0:
		return nil
	case b.affinity.strict:
		return b.preferred
	}
	return b.usable
}

// clientSet has no size, which the kernel would allocate at once. Its limit is then 65,535 clients.
func (r ruleset) clientSet(name string) *nftables.Set {
	return &nftables.Set{Table: r.Table, Name: name, KeyType: nftables.TypeIPAddr, Dynamic: true, HasTimeout: true}
}

// addAffinity adds these rules for each endpoint to a picker that has chosen an index:
//
//	meta l4proto tcp ip saddr @CLIENTS update @CLIENTS { ip saddr timeout T } dnat to ENDPOINT
//	meta priority INDEX update @CLIENTS { ip saddr timeout T }
func (r ruleset) addAffinity(chain *nftables.Chain, p picker, b backends) {
	client := slices.Concat(nft.HeaderOf(netip.IPv4Unspecified()).Family(), loadAddr(sourceAddr, reg))
	remember := func(to netip.AddrPort) []expr.Any {
		return []expr.Any{&expr.Dynset{Operation: unix.NFT_DYNSET_OP_UPDATE, SrcRegKey: reg, SetName: b.affinity.setOf(to), Timeout: b.affinity.timeout}}
	}
	for _, to := range b.remembering() {
		r.Rule(chain, nft.Protocol(b.affinity.port.protocol), client, in(b.affinity.setOf(to)), remember(to), []expr.Any{
			&expr.Immediate{Register: 1, Data: to.Addr().AsSlice()}, &expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, to.Port())},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2},
		})
	}
	for i, to := range b.preferred {
		r.Rule(chain, []expr.Any{&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: reg}, &expr.Cmp{Op: expr.CmpOpEq, Register: reg, Data: p.index(i)}}, client, remember(to))
	}
}

// emptyExcept empties the table but for some sets, so that a new agent forgets no client. It returns the sets that it has kept.
func (r ruleset) emptyExcept(keep map[string]bool) (kept map[string]bool) {
	sets, missing := r.Conn.GetSets(r.Table)
	chains, err := r.Conn.ListChainsOfTableFamily(r.Table.Family)
	if len(keep) == 0 || missing != nil || err != nil {
		r.Empty()
		return nil
	}
	kept = map[string]bool{}
	r.Conn.FlushTable(r.Table)
	for _, set := range sets {
		if keep[set.Name] {
			kept[set.Name] = true
		} else if !set.Anonymous {
			r.Conn.DelSet(set)
		}
	}
	for _, chain := range chains {
		if chain.Table.Name == Table {
			r.Conn.DelChain(chain)
		}
	}
	return kept
}
