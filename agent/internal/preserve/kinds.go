package preserve

// A kind's name travels between agents and is stored in checkpoints, so it never changes.
const (
	InodeNumbers       Kind = "inode-numbers"
	OpenPorts          Kind = "open-ports"
	PassedStartupProbe Kind = "passed-startup-probe"
)

// rules returns every kind of state that some nodes can't keep, in alphabetical order.
func rules() []rule {
	return []rule{
		{kind: InodeNumbers, what: "files whose inode numbers must stay the same", effect: "the numbers change, and SQLite refuses to write to an open database"},
		{kind: OpenPorts, what: "a ping socket, or a port below 1024 without NET_BIND_SERVICE", effect: "it can't open another", target: true},
		{kind: PassedStartupProbe, what: "a startup probe that has passed", effect: "it runs again, and may restart the container", target: true},
	}
}
