package policy

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// elementsPerMessage keeps a list of set elements within the 64 KiB of a netlink attribute.
const elementsPerMessage = 512

// A writer collects the new content of the table.
type writer struct {
	nft.Change
	sets   int
	ranges map[string]*nftables.Set // by family and content
	err    error
}

// rewrite begins a change that empties the table, but keeps its base chains. If they were replaced, a packet could pass the new
// chain just before the commit and the old one just after, and meet no rule in either.
func rewrite(netns int) (*writer, error) {
	c, err := nft.Edit(netns, Table)
	if err != nil {
		return nil, err
	}
	chains, err := c.Conn.ListChainsOfTableFamily(c.Table.Family)
	if err != nil {
		return nil, err
	}
	chains = slices.DeleteFunc(chains, func(chain *nftables.Chain) bool { return chain.Table.Name != Table || chain.Hooknum != nil })
	var sets []*nftables.Set
	if len(chains) > 0 {
		if sets, err = c.Conn.GetSets(c.Table); err != nil {
			return nil, err
		}
	}
	c.Conn.AddTable(c.Table)
	c.Conn.FlushTable(c.Table)
	for _, s := range sets {
		c.Conn.DelSet(s)
	}
	for _, chain := range chains {
		c.Conn.DelChain(chain)
	}
	return &writer{Change: c, ranges: map[string]*nftables.Set{}}, nil
}

func (w *writer) commit() error {
	if w.err != nil {
		return w.err
	}
	return w.Conn.Flush()
}

func (w *writer) filter(name string, hook *nftables.ChainHook) *nftables.Chain {
	return w.Chain(name, nftables.ChainTypeFilter, hook, nftables.ChainPriorityFilter, 0)
}

func (w *writer) chain(name string) *nftables.Chain {
	return w.Conn.AddChain(&nftables.Chain{Table: w.Table, Name: name})
}

// set adds s under a numbered name.
func (w *writer) set(name string, s *nftables.Set, elements []nftables.SetElement) *nftables.Set {
	w.sets++
	s.Table, s.Name, s.ID = w.Table, fmt.Sprintf("%s-%d", name, w.sets), uint32(w.sets)
	w.err = errors.Join(w.err, w.Conn.AddSet(s, nil))
	for part := range slices.Chunk(elements, elementsPerMessage) {
		w.err = errors.Join(w.err, w.Conn.SetAddElements(s, part))
	}
	return s
}

// within matches packets of a family whose address at an offset is in addrs. A nil set has every address.
func (w *writer) within(h nft.Header, offset uint32, addrs *netipx.IPSet) []expr.Any {
	if addrs == nil {
		return h.Family()
	}
	ranges := slices.DeleteFunc(addrs.Ranges(), func(r netipx.IPRange) bool { return nft.HeaderOf(r.From()) != h })
	key := fmt.Sprint(h.NFProto, ranges)
	if w.ranges[key] == nil {
		var elements []nftables.SetElement
		for _, r := range ranges {
			elements = append(elements, nftables.SetElement{Key: r.From().AsSlice()})
			if end := r.To().Next(); end.IsValid() {
				elements = append(elements, nftables.SetElement{Key: end.AsSlice(), IntervalEnd: true})
			}
		}
		w.ranges[key] = w.set("addresses", &nftables.Set{KeyType: addrType(h), Interval: true}, elements)
	}
	return lookUp(h, offset, w.ranges[key])
}

// dispatch applies the verdict for a packet's address at an offset, if it has one.
func (w *writer) dispatch(h nft.Header, offset uint32, verdicts map[netip.Addr]*expr.Verdict) []expr.Any {
	var elements []nftables.SetElement
	for addr, verdict := range verdicts {
		if nft.HeaderOf(addr) == h {
			elements = append(elements, nftables.SetElement{Key: addr.AsSlice(), VerdictData: verdict})
		}
	}
	return lookUp(h, offset, w.set("pods", &nftables.Set{KeyType: addrType(h), IsMap: true, DataType: nftables.TypeVerdict}, elements))
}

func lookUp(h nft.Header, offset uint32, s *nftables.Set) []expr.Any {
	return append(h.Family(),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: h.AddrSize},
		&expr.Lookup{SourceRegister: 1, IsDestRegSet: s.IsMap, SetName: s.Name, SetID: s.ID})
}

func addrType(h nft.Header) nftables.SetDatatype {
	if h.NFProto == unix.NFPROTO_IPV4 {
		return nftables.TypeIPAddr
	}
	return nftables.TypeIP6Addr
}

func jump(chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}}
}
