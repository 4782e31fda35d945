package preserve

// A kind's name travels between agents and is stored in checkpoints, so it never changes.
const (
	ClosingConnections Kind = "closing-connections"
	InodeNumbers       Kind = "inode-numbers"
	LoopbackTCP        Kind = "loopback-tcp"
	OpenPorts          Kind = "open-ports"
	PassedStartupProbe Kind = "passed-startup-probe"
	SidecarSockets     Kind = "sidecar-sockets"
	UnixIdentity       Kind = "unix-identity"
	WaitingConnections Kind = "waiting-connections"
)

// rules returns every kind of state that some nodes can't keep, in alphabetical order.
func rules() []rule {
	return []rule{
		{kind: ClosingConnections, what: "connections that it has closed with unsent data", effect: "they are reset"},
		{kind: InodeNumbers, what: "files whose inode numbers must stay the same", effect: "the numbers change, and SQLite refuses to write to an open database"},
		{kind: LoopbackTCP, what: "TCP connections within the pod", effect: "with data in transit, they are reset or the move fails"},
		{kind: OpenPorts, what: "a ping socket, or a port below 1024 without NET_BIND_SERVICE", effect: "it can't open another", target: true},
		{kind: PassedStartupProbe, what: "a startup probe that has passed", effect: "it runs again, and may restart the container", target: true},
		{kind: SidecarSockets, patch: "unix-sockets", what: "a unix socket connected to another container", effect: "the restore would fail", refuse: true},
		{kind: UnixIdentity, patch: "unix-sockets", what: "named unix sockets", effect: "their peers appear as root, and without an address"},
		{kind: WaitingConnections, patch: "unix-sockets", what: "connections that wait to be accepted", effect: "they would be lost", refuse: true},
	}
}
