package gossip

import (
	"net/netip"

	"github.com/hashicorp/memberlist"
)

// events adapts a Mesh to memberlist's callbacks. They run under memberlist's lock, so they never block or call into
// memberlist.
type events Mesh

// NotifyAlive rejects nodes whose metadata cannot be decoded.
func (e *events) NotifyAlive(n *memberlist.Node) error {
	_, err := decodeMeta(n.Meta)
	return err
}

// NotifyJoin records a new or returning member.
func (e *events) NotifyJoin(n *memberlist.Node) { e.put(n, "node joined") }

// NotifyUpdate records a member's new metadata.
func (e *events) NotifyUpdate(n *memberlist.Node) { e.put(n, "node changed") }

func (e *events) put(n *memberlist.Node, what string) {
	meta, err := decodeMeta(n.Meta)
	if err != nil {
		return // NotifyAlive refused it
	}
	member := Member{Node: n.Name, Site: meta.Site, Addr: meta.QUIC, Gossip: addrPort(n), Version: meta.Version, State: Alive, Lag: meta.Lag}
	e.mu.Lock()
	defer e.mu.Unlock()
	if n.Name != e.config.Node && e.members[n.Name] != member {
		e.log.Info(what, "node", n.Name, "site", member.Site, "address", member.Addr.String())
	}
	e.members[n.Name] = member
	(*Mesh)(e).setState(n.Name, Alive)
}

// NotifyLeave records that a member has left or that memberlist has declared it dead. See [Mesh.verifyFailures].
func (e *events) NotifyLeave(n *memberlist.Node) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.members[n.Name].State != Alive:
	case n.Name == e.config.Node, e.leaving[n.Name]:
		e.log.Info("node left", "node", n.Name)
		(*Mesh)(e).setState(n.Name, Left)
	default:
		e.suspected[n.Name] = true
		(*Mesh)(e).changed()
	}
}

// NotifyConflict logs that two nodes have the same name.
func (e *events) NotifyConflict(existing, other *memberlist.Node) {
	e.limited.conflict(e.config.Node, existing, other)
}

// delegate supplies the node's metadata and receives leave messages. memberlist does not tell its users whether a member left
// or died, so a leaving node announces it.
type delegate struct{ mesh *Mesh }

// leavingMessage is the first byte of a leave message. The node's name follows.
const leavingMessage = 1

// NodeMeta returns the encoded metadata. encodeMeta has already checked its size.
func (d *delegate) NodeMeta(int) []byte { return *d.mesh.meta.Load() }

// NotifyMsg handles a node's leave message.
func (d *delegate) NotifyMsg(b []byte) {
	if len(b) < 2 || b[0] != leavingMessage {
		return
	}
	d.mesh.mu.Lock()
	defer d.mesh.mu.Unlock()
	name := string(b[1:])
	member, ok := d.mesh.members[name]
	switch {
	case !ok || name == d.mesh.config.Node:
	case member.State == Dead, d.mesh.suspected[name]: // memberlist's event arrived first
		d.mesh.setState(name, Left)
	case member.State == Alive:
		d.mesh.leaving[name] = true
	}
}

// GetBroadcasts returns nothing, because drover has no broadcasts.
func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState returns nothing, because drover exchanges no extra state.
func (d *delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState ignores any state that a later version may send.
func (d *delegate) MergeRemoteState([]byte, bool) {}

// announceLeave sends the leave message to every member. That includes Dead members, which may be about to refute their state.
// The message is a datagram, and a member that misses it will consider this node dead.
func (m *Mesh) announceLeave() {
	message := append([]byte{leavingMessage}, m.config.Node...)
	for _, member := range m.Members() {
		if member.Node == m.config.Node || member.State == Left {
			continue
		}
		to := memberlist.Address{Addr: member.Gossip.String(), Name: member.Node}
		if err := m.list.SendToAddress(to, message); err != nil {
			m.log.Debug("could not tell that this node leaves", "to", member.Node, "error", err)
		}
	}
}

func addrPort(n *memberlist.Node) netip.AddrPort {
	ip, _ := netip.AddrFromSlice(n.Addr)
	return netip.AddrPortFrom(ip.Unmap(), n.Port)
}
