package fence

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// The fence uses only the nftables table netdev drover-fence, and touches nothing else.
const (
	muteTable = "drover-fence"
	muteSet   = "leased"
)

// nameSize is IFNAMSIZ of linux/if.h.
const nameSize = 16

// A Mute blocks the egress of pods, at their host-side devices, unless the node has a lease. The kernel enforces that
// by itself: a device passes packets only while its name is in a set whose elements time out. Each device has its own
// ingress chain, so the host's other packets cost nothing. The timeout ignores a suspend; the fence process covers
// that.
type Mute struct {
	netns int

	mu sync.Mutex // held during a transaction
}

// NewMute returns a Mute for the network namespace with that descriptor, which the caller keeps open. 0 means the
// process's own.
func NewMute(netns int) *Mute { return &Mute{netns: netns} }

// Add blocks a device until Pass names it. pod names the rule. The device must exist. Add is idempotent.
func (m *Mute) Add(pod, device string) error {
	// Check first: a change waits several milliseconds for an RCU grace period, and Add is called while a pod is
	// frozen.
	if muted, err := m.has(pod); err != nil || muted {
		return err
	}
	return m.commit("blocking the egress of "+device, func(c *nftables.Conn, t *nftables.Table, s *nftables.Set) error {
		add(c, t, s, pod, device)
		return nil
	})
}

// add gives a device a chain that drops incoming packets unless the device's name is in the set.
func add(c *nftables.Conn, t *nftables.Table, s *nftables.Set, pod, device string) {
	chain, drop := chainOf(t, pod), nftables.ChainPolicyDrop
	chain.Type, chain.Hooknum, chain.Priority = nftables.ChainTypeFilter, nftables.ChainHookIngress, nftables.ChainPriorityFilter
	chain.Device, chain.Policy = device, &drop
	c.AddChain(chain)
	c.FlushChain(chain)
	c.AddRule(&nftables.Rule{Table: t, Chain: chain, Exprs: []expr.Any{ // iifname @leased accept
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
		&expr.Lookup{SourceRegister: 1, SetName: s.Name, SetID: s.ID},
		&expr.Verdict{Kind: expr.VerdictAccept},
	}})
}

// Try returns why egress can't be blocked on this host, or nil. It leaves nothing behind.
func (m *Mute) Try() error {
	return m.change("testing the egress block", muteTable+"-try", func(c *nftables.Conn, t *nftables.Table, s *nftables.Set) error {
		add(c, t, s, "try", "lo")
		c.DelTable(t) // in the same transaction, so the table is never visible
		return nil
	})
}

// Also lets one more device send for the given time. A device that may already send keeps its current timeout. Also
// returns at once, whereas Pass waits as Add does.
func (m *Mute) Also(device string, left time.Duration) error {
	return m.commit("letting a pod send", func(c *nftables.Conn, _ *nftables.Table, s *nftables.Set) error {
		return c.SetAddElements(s, elements([]string{device}, left))
	})
}

// Pass lets exactly these devices send for the given time, and blocks the other devices of the Mute. Zero or less
// blocks all. The change is atomic, so a device that may send is never blocked in between.
func (m *Mute) Pass(devices []string, left time.Duration) error {
	return m.commit("letting pods send", func(c *nftables.Conn, _ *nftables.Table, s *nftables.Set) error {
		c.FlushSet(s)
		return c.SetAddElements(s, elements(devices, left))
	})
}

// elements returns the set elements that let devices send for the given time.
func elements(devices []string, left time.Duration) (all []nftables.SetElement) {
	left = left.Truncate(time.Millisecond)
	if left <= 0 { // a timeout of 0 would never expire
		return nil
	}
	for _, device := range devices {
		key := make([]byte, nameSize)
		copy(key, device)
		all = append(all, nftables.SetElement{Key: key, Timeout: left})
	}
	return all
}

// Remove removes the block from a pod's device, which then passes all packets. An unknown pod is not an error.
func (m *Mute) Remove(pod string) error {
	if muted, err := m.has(pod); err != nil || !muted { // the chain may also have gone with its device
		return err
	}
	err := m.commit("removing a pod's egress block", func(c *nftables.Conn, t *nftables.Table, _ *nftables.Set) error {
		c.FlushChain(chainOf(t, pod))
		c.DelChain(chainOf(t, pod))
		return nil
	})
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// Sweep removes everything that any Mute has put into the kernel. It is idempotent.
func (m *Mute) Sweep() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	conn, err := m.open()
	if err != nil {
		return fmt.Errorf("removing the packet filter: %w", err)
	}
	tables, err := conn.ListTablesOfFamily(nftables.TableFamilyNetdev)
	if unsupported(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("removing the packet filter: %w", err)
	}
	for _, t := range tables {
		if t.Name == muteTable {
			conn.DelTable(t)
		}
	}
	if err := conn.Flush(); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("removing the packet filter: %w", err)
	}
	return nil
}

// has reports whether the pod has a chain. The chain is removed with its device; since Linux 6.16 it instead waits for
// a new device of that name.
func (m *Mute) has(pod string) (bool, error) {
	chains, err := m.chains()
	return slices.Contains(chains, chainOf(nil, pod).Name), err
}

// chains returns the names of the chains in drover's table.
func (m *Mute) chains() ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	conn, err := m.open()
	if err != nil {
		return nil, fmt.Errorf("listing egress blocks: %w", err)
	}
	all, err := conn.ListChainsOfTableFamily(nftables.TableFamilyNetdev)
	if unsupported(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("listing egress blocks: %w", err)
	}
	var names []string
	for _, c := range all {
		if c.Table.Name == muteTable {
			names = append(names, c.Name)
		}
	}
	return names, nil
}

func chainOf(t *nftables.Table, pod string) *nftables.Chain {
	return &nftables.Chain{Table: t, Name: "pod-" + pod}
}

// commit changes drover's table.
func (m *Mute) commit(what string, f func(*nftables.Conn, *nftables.Table, *nftables.Set) error) error {
	return m.change(what, muteTable, f)
}

// change applies the changes of f in one atomic transaction.
func (m *Mute) change(what, name string, f func(*nftables.Conn, *nftables.Table, *nftables.Set) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	conn, err := m.open()
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	table := conn.AddTable(&nftables.Table{Name: name, Family: nftables.TableFamilyNetdev})
	set := &nftables.Set{Table: table, Name: muteSet, KeyType: nftables.TypeIFName, KeyByteOrder: binaryutil.NativeEndian, HasTimeout: true}
	err = conn.AddSet(set, nil)
	if err == nil {
		err = f(conn, table, set)
	}
	if err == nil {
		err = conn.Flush()
	}
	if unsupported(err) {
		err = fmt.Errorf("this kernel's nftables lacks support (CONFIG_NF_TABLES, CONFIG_NF_TABLES_NETDEV; modprobe nf_tables; drover doctor): %w", err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

func (m *Mute) open() (*nftables.Conn, error) {
	if m.netns == 0 {
		return nftables.New()
	}
	return nftables.New(nftables.WithNetNSFd(m.netns))
}

// unsupported reports whether an error means that the kernel has no nftables, or no netdev family.
func unsupported(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EINVAL)
}
