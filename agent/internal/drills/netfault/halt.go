package netfault

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// A halt datagram is haltMagic followed by the drill's token, sent to an agent's port. Every fault lets it pass. No QUIC packet
// starts with a zero, so a running agent ignores it.
const (
	haltMagic  = "\x00drover-halt"
	tokenBytes = 16
	haltCopies = 5 // nothing acknowledges them
)

func haltDatagram() []expr.Any {
	return slices.Concat(udp(), equal(expr.PayloadBaseTransportHeader, udpHeader, []byte(haltMagic)))
}

// ListenForHalt makes the kernel count the halt datagrams with a token until [Heal]. The port need not be open.
func ListenForHalt(id string, port uint16, token []byte) error {
	if len(token) != tokenBytes {
		return fmt.Errorf("the halt token has %d bytes, not %d", len(token), tokenBytes)
	}
	t, err := newTable(nameOf(id), nftables.TableFamilyIPv4)
	if err == nil {
		chain := t.addChain("halt", "", nftables.ChainHookPrerouting, nftables.ChainPriorityRaw)
		t.addRule(chain, haltDatagram(), toPort(port), equal(expr.PayloadBaseTransportHeader, uint32(udpHeader+len(haltMagic)), token), count())
		err = t.conn.Flush()
	}
	if err != nil {
		return fmt.Errorf("listening for drover drill halt: %w", err)
	}
	return nil
}

// Halted reports whether the halt datagram has arrived since [ListenForHalt].
func Halted(id string) (bool, error) {
	n, err := readCounter(nameOf(id), nftables.TableFamilyIPv4)
	return n > 0, err
}

// SendHalt sends the halt datagram to the agents' addresses. An error for one does not keep it from the others.
func SendHalt(token []byte, agents []netip.AddrPort) error {
	socket, err := net.ListenUDP("udp4", nil)
	if err != nil {
		return fmt.Errorf("sending the halt datagram: %w", err)
	}
	defer socket.Close()
	errs := make([]error, len(agents))
	for range haltCopies {
		for i, agent := range agents {
			_, errs[i] = socket.WriteToUDPAddrPort(append([]byte(haltMagic), token...), agent)
		}
	}
	return errors.Join(errs...)
}
