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
	netns   int
	plan    Plan
	stamp   nft.Stamp
	content // zero if it is not known
}

// content is the part of the table that changes with Services.
type content struct {
	elements   map[element]bool
	pickers    map[picker]backends
	clientSets map[string]bool
}

// An element belongs to a set or map. Its key and value are in the kernel's encoding.
type element struct{ set, key, value, chain string }

func (k *kernel) intact(Plan) bool { return k.stamp.Matches(k.netns, Table) }

func (k *kernel) apply(_ context.Context, p Plan) (err error) {
	edited := k.elements != nil && len(p.frontends) > 0 && reflect.DeepEqual(k.plan.layout, p.layout) && k.intact(p) && k.write(p) == nil
	if !edited {
		k.content, k.stamp = content{}, ""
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
	change, err := nft.Edit(k.netns, Table)
	if err != nil {
		return err
	}
	r, has, want := newRuleset(change), k.content, p.encode()
	if has.elements == nil {
		has.clientSets = r.emptyExcept(want.clientSets)
		if err := r.addFixed(p.layout); err != nil {
			return err
		}
	}
	for name := range without(want.clientSets, has.clientSets) {
		if err := r.Conn.AddSet(r.clientSet(name), nil); err != nil {
			return err
		}
	}
	for pick, b := range without(want.pickers, has.pickers) {
		r.addPicker(pick, b)
	}
	if err := r.send(r.Conn.SetDeleteElements, without(has.elements, want.elements)); err != nil {
		return err
	}
	if err := r.send(r.Conn.SetAddElements, without(want.elements, has.elements)); err != nil {
		return err
	}
	for pick := range without(has.pickers, want.pickers) {
		r.Conn.DelChain(&nftables.Chain{Table: r.Table, Name: pick.name()})
	}
	for name := range without(has.clientSets, want.clientSets) {
		r.Conn.DelSet(r.clientSet(name))
	}
	stamp := r.Stamp()
	if err := r.Conn.Flush(); err != nil {
		return err
	}
	k.content, k.stamp = want, stamp
	return nil
}

func without[K comparable, V any](all, others map[K]V) map[K]V {
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(key K, _ V) bool { _, found := others[key]; return found })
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

func (p Plan) encode() content {
	c := content{map[element]bool{}, map[picker]backends{}, map[string]bool{}}
	for _, node := range p.nodes {
		c.elements[element{set: nodeSet, key: concat(node.AsSlice())}] = true
	}
	for f, b := range p.frontends {
		pick, set := pickerOf(f, b), frontendMap
		if c.pickers[pick] = b; f.outside {
			set = outsideMap
		}
		key := concat(f.addr.AsSlice(), []byte{f.protocol}, binary.BigEndian.AppendUint16(nil, f.port))
		c.elements[element{set: set, key: key, chain: pick.name()}] = true
		for i, to := range b.preferred {
			c.elements[element{set: endpointMap, key: key + concat(pick.index(i)), value: concat(to.Addr().AsSlice(), binary.BigEndian.AppendUint16(nil, to.Port()))}] = true
		}
		for _, to := range slices.Concat(b.preferred, b.remembering()) {
			c.elements[element{set: hairpinSet, key: concat(to.Addr().AsSlice(), to.Addr().AsSlice())}] = true
		}
		for _, to := range b.remembering() {
			c.clientSets[b.affinity.setOf(to)] = true
		}
	}
	return c
}

// concat pads each field to a register of four bytes.
func concat(fields ...[]byte) string {
	all := make([]byte, 4*len(fields))
	for i, field := range fields {
		copy(all[4*i:], field)
	}
	return string(all)
}
