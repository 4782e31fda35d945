package conntrack

import "github.com/drover-mesh/drover/agent/internal/sys/thread"

// In returns the TCP and UDP flows of the network namespace with that descriptor. It is cheap if there are none.
func In(netns int) ([]Flow, error) { return listIn(netns, false) }

// ZonedIn returns the flows that In leaves out, because a rule has put them into a zone.
func ZonedIn(netns int) ([]Flow, error) { return listIn(netns, true) }

func listIn(netns int, zoned bool) (flows []Flow, err error) {
	err = thread.InNetwork(netns, func() error {
		if n, _ := count(); n == 0 { // an error means that the kernel tracks nothing
			return nil
		}
		return using(0, func(t Table) (err error) {
			t.zoned = zoned
			flows, err = t.All()
			return err
		})
	})
	return flows, err
}

// PutIn is [Table.Put] for the flows of the network namespace with that descriptor.
func PutIn(netns int, flows []Flow) error {
	return using(netns, func(t Table) (err error) {
		for i := 0; i < len(flows) && err == nil; i++ {
			err = t.Put(flows[i])
		}
		return err
	})
}

func using(netns int, do func(Table) error) error {
	t, err := Open(netns)
	if err != nil {
		return err
	}
	defer func() { go t.Close() }() //nolint:errcheck // a frozen pod should not wait for that
	return do(t)
}

// Translation maps the tuple with which a socket sends to the tuple that its namespace's NAT makes of it.
type Translation map[Tuple]Tuple

// TranslationOf returns the NAT of the flows of a protocol.
func TranslationOf(flows []Flow, protocol uint8) Translation {
	t := Translation{}
	for _, f := range flows {
		if f.Protocol == protocol && f.NAT() {
			t[f.Orig], t[f.Reply] = f.Reply.Inverse(), f.Orig.Inverse()
		}
	}
	return t
}

// Apply returns the tuple that the peer of a socket receives.
func (t Translation) Apply(sent Tuple) Tuple {
	if received, ok := t[sent]; ok {
		return received
	}
	return sent
}
