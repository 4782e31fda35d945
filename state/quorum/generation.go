package quorum

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// A recovery generation ("era" on the wire and on disk) begins when the mesh is recovered from the loss of its majority, see
// Recover. Old servers that return must not outvote or overwrite the recovered mesh. Raft would allow that, since together they
// may be a majority of their own configuration. So servers of different generations don't talk Raft to each other, messages from
// an earlier generation are ignored, and a server that learns of a later one deletes its log and rejoins. Generation 0 is left
// out of all messages, for compatibility with versions that have no generations.

// Keys in the stable store: the server's recovery generation, and a flag that is set while Recover runs.
const (
	generationKey = "Era"
	recoveringKey = "Recovering"
)

// observeGeneration records a recovery generation that was seen for this node's mesh.
func (q *Quorum) observeGeneration(mesh string, generation uint64) {
	if !sameMesh(mesh, q.View().MeshID()) {
		return
	}
	for {
		known := q.generation.Load()
		if generation <= known {
			return
		}
		if q.generation.CompareAndSwap(known, generation) {
			select {
			case q.newGeneration <- struct{}{}:
			default:
			}
			return
		}
	}
}

// outdated reports whether the mesh was recovered without this server.
func (q *Quorum) outdated(s *raftNode) bool { return s != nil && q.generation.Load() > s.generation }

// checkGeneration returns an error if a request comes from another recovery generation than this node's.
func (q *Quorum) checkGeneration(r request) error {
	s := q.raftNode.Load()
	if r.Mesh == "" || r.Era == q.generation.Load() && !q.outdated(s) {
		return nil
	}
	return fmt.Errorf("%w: the mesh was recovered, and either %s or the sender doesn't know yet", ErrNotProposed, q.cfg.Node)
}

// watchGenerations asks other nodes whether the mesh was recovered while this server was away. It asks all nodes at first, before
// this server could be elected, and then the servers periodically.
func (q *Quorum) watchGenerations(ctx context.Context) {
	began := time.Now()
	for ctx.Err() == nil {
		nodes, wait := q.knownNodes(), q.cfg.timing.beat()
		if time.Since(began) > 4*q.cfg.timing.heartbeat {
			nodes, wait = q.allServers(), askPeersAfter
		}
		q.queryNodes(ctx, nodes)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// allServers returns the servers in the Raft configuration and in the committed state.
func (q *Quorum) allServers() []string {
	names := q.servers()
	for _, n := range q.View().Nodes() {
		if n.Server {
			names = append(names, n.Name)
		}
	}
	return names
}

// knownNodes returns all nodes that can be asked for the current servers.
func (q *Quorum) knownNodes() []string {
	names := q.allServers()
	if q.cfg.Peers != nil {
		names = append(names, q.cfg.Peers()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// generationMark starts a Raft stream in any generation but 0, followed by the generation (eight bytes, big-endian). Messages of
// raft.NetworkTransport start with their type, which is less than 16.
const generationMark = 0xd7

var errGeneration = errors.New("the peer is in another recovery generation")

// writeGeneration writes the header of an outgoing Raft stream.
func writeGeneration(c net.Conn, generation uint64) error {
	if generation == 0 {
		return nil
	}
	_, err := c.Write(binary.BigEndian.AppendUint64([]byte{generationMark}, generation))
	return err
}

// readGeneration checks the header of an incoming Raft stream. rest is what it read that belongs to Raft.
func readGeneration(c io.Reader, generation uint64) (rest []byte, err error) {
	var b [9]byte
	if _, err := io.ReadFull(c, b[:1]); err != nil {
		return nil, err
	}
	if b[0] != generationMark {
		if generation != 0 {
			return nil, errGeneration
		}
		return b[:1], nil
	}
	if _, err := io.ReadFull(c, b[1:]); err != nil {
		return nil, err
	}
	if binary.BigEndian.Uint64(b[1:]) != generation {
		return nil, errGeneration
	}
	return nil, nil
}
