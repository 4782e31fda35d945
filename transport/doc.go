// Package transport provides streams between the agents of a mesh, addressed by node name, over QUIC with mutual TLS 1.3. It
// also issues the certificates that the agents need.
//
// A [Transport] uses one UDP socket for both outgoing and incoming connections. It keeps two connections to each peer: one for
// control (Raft, API, Move) and one for Bulk. Bulk data, which may be paced, therefore never delays a control message. A Wide
// stream, meant for large transfers, adds connections as long as they make it faster, and moves to TCP with BBR on a path that
// loses packets. [Transport.Expedite] sends packets redundantly. Connections are dialled on first use,
// closed after two idle minutes, and dialled again when they break. Two nodes that dial each other have two connections of each
// class. Each node opens streams on the connections that it dialled, except in [Transport.DialBack].
//
// # Protocol
//
// ALPN is "drover/1". A stream begins with a 16-byte header: one byte for its [Kind], 8 bytes that the flows of a wide stream
// share, and padding that the sender sets to zero and the receiver ignores. The accepting side responds with one byte, 0x06,
// when it queues the stream for a listener, or resets the stream with one of the codes in kind.go. The rest of the stream
// belongs to the kind's own protocol, which mostly uses frames of package wire. A wide stream cuts this data into numbered
// segments in both directions, see spread.go. Each end of a connection sends a heartbeat every second: a datagram of 16 bytes,
// all zero, except that a first byte of 1 asks the peer to send redundantly. The data of a Follow stream replaces heartbeats. The
// top bit of a kind makes any stream wide, see [Transport.DialLarge].
//
// A TCP connection uses the same port number, TLS and ALPN, and carries only flows of wide streams that are open on QUIC, one after
// the other: the 8 shared bytes, segments, and an empty segment. The accepting side responds to each with 0x06 when it has read it,
// or with 0x15 if it has no such stream.
//
// # Failure
//
// A cut link or a dead host makes every stream fail within [DeadAfter]. An agent that was killed and restarted responds with a
// stateless reset to the first packet of more than 42 bytes. A stream header, a frame of about ten bytes or the next heartbeat
// is enough.
package transport
