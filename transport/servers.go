package transport

import "net/netip"

// ServersFile in an identity directory lists the servers of a strict mesh, as a JSON array of [Server]. A node that has no state
// yet believes only them. In an open mesh, the file is missing or lists none.
const ServersFile = "servers.json"

// A Server is a node that the others trust, with the address that it has registered.
type Server struct {
	Name string         `json:"name"`
	Addr netip.AddrPort `json:"addr,omitzero"`
}
