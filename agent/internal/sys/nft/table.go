package nft

import (
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// A Change is one atomic change to a table. Nothing happens before Conn.Flush.
type Change struct {
	Conn  *nftables.Conn
	Table *nftables.Table
}

// maxChangeSize limits the messages of a change, and the kernel's answers. Each must fit into a socket buffer at once.
const maxChangeSize = 128 << 20

// Edit begins a change to the inet table with that name. Here and below, netns is the descriptor of a network namespace, or 0 for
// that of the calling thread.
func Edit(netns int, table string) (Change, error) {
	conn, err := nftables.New(nftables.WithNetNSFd(netns), nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetWriteBuffer(maxChangeSize), c.SetReadBuffer(maxChangeSize))
	}))
	if err != nil {
		return Change{}, fmt.Errorf("opening nftables: %w", err)
	}
	return Change{Conn: conn, Table: &nftables.Table{Name: table, Family: nftables.TableFamilyINet}}, nil
}

// Replace begins a change that creates an inet table in place of any with that name.
func Replace(netns int, table string) (Change, error) {
	c, err := Edit(netns, table)
	if err != nil {
		return c, err
	}
	c.Empty()
	return c, nil
}

// Empty creates the table in place of any with its name.
func (c Change) Empty() {
	c.Conn.AddTable(c.Table) // so that there is one to delete
	c.Conn.DelTable(c.Table)
	c.Conn.AddTable(c.Table)
}

// Chain adds a base chain with the given priority minus sooner.
func (c Change) Chain(name string, kind nftables.ChainType, hook *nftables.ChainHook, priority *nftables.ChainPriority, sooner int) *nftables.Chain {
	return c.Conn.AddChain(&nftables.Chain{
		Name: name, Table: c.Table, Type: kind, Hooknum: hook, Priority: nftables.ChainPriorityRef(*priority - nftables.ChainPriority(sooner)),
	})
}

// Rule appends a rule to a chain.
func (c Change) Rule(chain *nftables.Chain, parts ...[]expr.Any) {
	c.Conn.AddRule(&nftables.Rule{Table: c.Table, Chain: chain, Exprs: slices.Concat(parts...)})
}

// AddElements adds any number of elements to a set. It may send the pending changes of conn; the caller sends the rest.
func AddElements(conn *nftables.Conn, set *nftables.Set, elements []nftables.SetElement) error {
	const perMessage = 500 // a netlink attribute holds 64 KiB
	for chunk := range slices.Chunk(elements, perMessage) {
		if err := conn.SetAddElements(set, chunk); err != nil || len(chunk) < perMessage {
			return err
		}
		if err := conn.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// Exists reports whether there is an inet table with that name.
func Exists(netns int, table string) (bool, error) {
	c, err := Edit(netns, table)
	if err != nil {
		return false, err
	}
	tables, err := c.Conn.ListTablesOfFamily(nftables.TableFamilyINet)
	return slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name == table }), err
}

// Remove removes an inet table. It does nothing if the table is missing or the kernel lacks nf_tables.
func Remove(netns int, table string) error {
	return RemoveTable(netns, &nftables.Table{Name: table, Family: nftables.TableFamilyINet})
}

// RemoveTable is [Remove] for any family.
func RemoveTable(netns int, table *nftables.Table) error {
	conn, err := nftables.New(nftables.WithNetNSFd(netns))
	if err != nil {
		return err
	}
	conn.DelTable(table)
	err = conn.Flush()
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EINVAL) {
		return nil
	}
	return err
}
