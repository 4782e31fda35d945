package service

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// elementsPerMessage keeps a list of elements within the 64 KiB of a netlink attribute.
const elementsPerMessage = 512

// kernel writes plans. After the first it changes only the elements that differ, so other Services are never disturbed.
type kernel struct {
	netns    int
	plan     Plan
	stamp    nft.Stamp
	elements map[element]bool // nil if the table's content is not known
	pickers  map[picker]bool
}

// An element belongs to a set or map. Its key and value are in the kernel's encoding.
type element struct{ set, key, value, chain string }

func (k *kernel) intact(Plan) bool { return k.stamp.Matches(k.netns, Table) }

func (k *kernel) apply(_ context.Context, p Plan) (err error) {
	edited := k.elements != nil && len(p.frontends) > 0 && reflect.DeepEqual(k.plan.layout, p.layout) && k.intact(p) && k.write(p) == nil
	if !edited {
		k.elements, k.pickers, k.stamp = nil, nil, ""
		if len(p.frontends) == 0 {
			err = nft.Remove(k.netns, Table)
		} else {
			err = k.write(p)
		}
	}
	if err != nil {
		return fmt.Errorf("writing the nftables table %s (it needs nft_nat, nft_hash, nft_fib_inet, nft_reject_inet and nft_socket): %w", Table, err)
	}
	if before, now := k.plan.udp(), p.udp(); !reflect.DeepEqual(before, now) || !edited && len(now) > 0 {
		if err := deleteStaleFlows(k.netns, k.plan, p); err != nil {
			return err
		}
	}
	k.plan = p
	return nil
}

// write brings the table to p in one transaction.
func (k *kernel) write(p Plan) error {
	begin := nft.Edit
	if k.elements == nil {
		begin = nft.Replace
	}
	change, err := begin(k.netns, Table)
	if err != nil {
		return err
	}
	r := newRuleset(change)
	if k.elements == nil {
		if err := r.addFixed(p.layout); err != nil {
			return err
		}
	}
	elements, pickers := p.encode()
	for pick := range pickers {
		if !k.pickers[pick] {
			r.addPicker(pick)
		}
	}
	if err := r.send(r.Conn.SetDeleteElements, without(k.elements, elements)); err != nil {
		return err
	}
	if err := r.send(r.Conn.SetAddElements, without(elements, k.elements)); err != nil {
		return err
	}
	for pick := range without(k.pickers, pickers) {
		r.Conn.DelChain(&nftables.Chain{Table: r.Table, Name: pick.name()})
	}
	stamp := r.Stamp()
	if err := r.Conn.Flush(); err != nil {
		return err
	}
	k.elements, k.pickers, k.stamp = elements, pickers, stamp
	return nil
}

func without[K comparable](all, others map[K]bool) map[K]bool {
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(key K, _ bool) bool { return others[key] })
	return all
}

func (r ruleset) send(operation func(*nftables.Set, []nftables.SetElement) error, elements map[element]bool) error {
	bySet := map[string][]nftables.SetElement{}
	for e := range elements {
		encoded := nftables.SetElement{Key: []byte(e.key), Val: []byte(e.value)}
		if e.chain != "" {
			encoded.VerdictData = &expr.Verdict{Kind: expr.VerdictGoto, Chain: e.chain}
		}
		bySet[e.set] = append(bySet[e.set], encoded)
	}
	for _, set := range r.sets {
		for some := range slices.Chunk(bySet[set.Name], elementsPerMessage) {
			if err := operation(set, some); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p Plan) encode() (map[element]bool, map[picker]bool) {
	elements, pickers := map[element]bool{}, map[picker]bool{}
	for _, node := range p.nodes {
		elements[element{set: nodeSet, key: concat(node.AsSlice())}] = true
	}
	for f, b := range p.frontends {
		pick := picker{uint32(len(b.preferred)), f.addr.IsUnspecified(), b.byClient}
		pickers[pick] = true
		key := concat(f.addr.AsSlice(), []byte{f.protocol}, binary.BigEndian.AppendUint16(nil, f.port))
		elements[element{set: frontendMap, key: key, chain: pick.name()}] = true
		for i, to := range b.preferred {
			addr, port := to.Addr().AsSlice(), binary.BigEndian.AppendUint16(nil, to.Port())
			elements[element{set: endpointMap, key: key + concat(binary.NativeEndian.AppendUint32(nil, uint32(i))), value: concat(addr, port)}] = true
			elements[element{set: hairpinSet, key: concat(addr, addr)}] = true
		}
	}
	return elements, pickers
}

// concat pads each field to a register of four bytes.
func concat(fields ...[]byte) string {
	all := make([]byte, 4*len(fields))
	for i, field := range fields {
		copy(all[4*i:], field)
	}
	return string(all)
}
