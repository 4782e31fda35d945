package shim

import (
	"net/netip"
	"os"
)

// Network tells the CNI plugin which addresses the movable pods of this node get. It is zero if they keep the CNI's.
type Network struct {
	// Fixed is the node's part of the CNI's network. A movable pod gets the address in Movable that has the same host bits.
	Fixed   netip.Prefix `json:"fixed"`
	Movable netip.Prefix `json:"movable"`
	// Node is the source of the node's own connections to such pods. No other node in the mesh has that address.
	Node netip.Addr `json:"node"`
}

const networkFile = "network.json"

// SetNetwork records the node's Network.
func (s Store) SetNetwork(n Network) error {
	switch n {
	case s.Network():
		return nil
	case Network{}:
		return os.Remove(s.Path(networkFile))
	}
	return writeJSON(s.Path(networkFile), n)
}

// Network returns what [Store.SetNetwork] has recorded. A damaged record counts as none, so that it keeps no pod from starting.
func (s Store) Network() Network {
	n, err := ReadJSON[Network](s.Path(networkFile))
	if err != nil || !n.Fixed.Addr().Is4() || !n.Movable.Addr().Is4() || !n.Node.Is4() {
		return Network{}
	}
	return n
}
