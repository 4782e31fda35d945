package transport

import "fmt"

// Kind says what a stream is for. It is the first byte of the stream's header.
type Kind uint8

// The kinds of streams. Their values are part of the protocol.
const (
	Raft Kind = 1 // consensus between servers
	API  Kind = 2 // HTTP, as package api serves it
	Move Kind = 3 // the RPCs of a migration
	Bulk Kind = 4 // images and layers; on a connection of its own, paced by Config.BulkRate
	// Enrol requests a certificate. It is the only kind that joining hosts may open, see [Join]. Conn.Peer is "" for them.
	Enrol Kind = 5
	// Follow carries a server's committed state to the nodes that follow it.
	Follow Kind = 6
	// Wide is Bulk for large transfers. On a lossy path each direction moves to TCP, or else adds QUIC connections.
	Wide Kind = 7
	// Contacts exchanges the keys and endpoints of tunnels, see [Transport.DialOutside].
	Contacts Kind = 8
)

// Kinds that only the transport itself uses.
const (
	widePadding Kind = 0x7d // padding as a wide stream, see Transport.Measure
	flow        Kind = 0x7e // an additional flow of a wide stream
	padding     Kind = 0x7f // data that the accepting side throws away, see Transport.Warm
)

func (k Kind) valid() bool { return k >= Raft && k <= Contacts }

// bulk reports whether streams of this kind are paced and use bulk connections.
func (k Kind) bulk() bool { return k == Bulk || k.wide() || k == flow || k == padding }

func (k Kind) wide() bool { return k == Wide || k == widePadding || k&large != 0 }

func (k Kind) String() string {
	switch k &^ large {
	case Raft:
		return "raft"
	case API:
		return "api"
	case Move:
		return "move"
	case Bulk:
		return "bulk"
	case Enrol:
		return "enrol"
	case Follow:
		return "follow"
	case Wide:
		return "wide"
	case Contacts:
		return "contacts"
	case flow:
		return "flow"
	case padding, widePadding:
		return "padding"
	default:
		return fmt.Sprintf("kind %d", uint8(k))
	}
}

// accepted is the byte that the accepting side sends in response to the header: ASCII ACK.
const accepted = 0x06

// Error codes of RESET_STREAM and STOP_SENDING. Codes for Conn.Reset begin at FirstUserCode.
const (
	codeClosed      = 0 // the other side has closed the stream and reads no more
	codeUnknownKind = 1 // unknown kind, or no listener for it
	codeBusy        = 2 // the listener's queue is full
	codeAborted     = 3 // closed during a write
	codeNoHeader    = 4 // the header did not arrive in time

	// FirstUserCode is the smallest code that Conn.Reset should be given.
	FirstUserCode = 16
)
