package preserve

// A kind's name travels between agents and is stored in checkpoints, so it never changes.
const (
	OpenPorts          Kind = "open-ports"
	PassedStartupProbe Kind = "passed-startup-probe"
)

// rules returns every kind of state that some nodes can't keep, in alphabetical order.
func rules() []rule {
	return []rule{
		{kind: OpenPorts, what: "a ping socket, or a port below 1024 without NET_BIND_SERVICE", effect: "it can't open another", target: true},
		{kind: PassedStartupProbe, what: "a startup probe that has passed", effect: "it runs again, and may restart the container", target: true},
	}
}
