package route

import (
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// This file has "Opening connections" in DESIGN.md.

// muteLimit ends MuteSYNs if the agent has died.
const muteLimit = time.Minute

func openingTable() *nftables.Table {
	return &nftables.Table{Name: "drover-opening", Family: nftables.TableFamilyINet}
}

// Opening returns the connections for which a local pod has sent a SYN to another host or pod, and has no answer yet.
func (r *Router) Opening(uid string) (all []Connection, err error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	err = ep.use(func() error {
		return ep.eachConnection(1<<tcpSynSent, func(c Connection, _ []byte) {
			if !ep.internal(c.Peer.Addr()) {
				all = append(all, c)
			}
		})
	})
	return all, wrap(err, "listing the connections that pod %s opens", uid)
}

// MuteSYNs drops the SYNs that a pod sends for these connections, until UnmuteSYNs:
//
//	chain output { type filter hook postrouting priority srcnat + 1
//	  tcp flags & (fin|syn|rst|ack) == syn daddr . dport . sport @flows drop
//	}
func (r *Router) MuteSYNs(uid string, all []Connection) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	elements := make([]nftables.SetElement, len(all))
	for i, c := range all {
		elements[i] = nftables.SetElement{Key: c.key(), Timeout: muteLimit}
	}
	add := func(conn *nftables.Conn) error {
		f := filter{nft.Change{Conn: conn, Table: conn.AddTable(openingTable())}}
		output := f.sentChain()
		sets := newFlowSets(f.Table, nil)
		for _, s := range sets {
			if err := conn.AddSet(s.Set, nil); err != nil {
				return err
			}
			f.Rule(output, nft.OpensTCP(), s.load(false), []expr.Any{&expr.Lookup{SourceRegister: 1, SetName: s.Name, SetID: s.ID}}, nft.Drop())
		}
		return sets.fill(conn, elements)
	}
	return wrap(ep.use(func() error { return r.podFilter(ep, add) }), "dropping the SYNs of pod %s (nf_tables)", uid)
}

// UnmuteSYNs undoes MuteSYNs. It is idempotent.
func (r *Router) UnmuteSYNs(uid string) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return wrap(ep.use(func() error { return r.removePodTables(ep, openingTable()) }), "letting pod %s send SYNs", uid)
}
