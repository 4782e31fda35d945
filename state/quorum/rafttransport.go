package quorum

import (
	"errors"
	"io"
	"net"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/state"
)

// maxAppend limits the commands of one call, in bytes. A call that fails starts again from its first byte.
const maxAppend = 4 * state.MaxCommand

// errLargeAppend ends a pipeline. Raft then sends the entries with AppendEntries, and starts another.
var errLargeAppend = errors.New("the entries are too large for the pipeline")

// raftTransport is Raft's transport for slow links. Large calls have streams of their own, so that no heartbeat waits behind them.
type raftTransport struct {
	*raft.NetworkTransport
	large      *raft.NetworkTransport
	timing     timing
	heartbeats sync.Map // *heartbeats by raft.ServerID
}

func newRaftTransport(s *streams, large raftDial, t timing, logger hclog.Logger) *raftTransport {
	return &raftTransport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(t.transport(s, pool, logger)),
		large:            raft.NewNetworkTransportWithConfig(t.transport(dialOnly{large, s.name, make(chan struct{})}, 0, logger)),
		timing:           t,
	}
}

// Close implements raft.WithClose.
func (t *raftTransport) Close() error {
	return errors.Join(t.NetworkTransport.Close(), t.large.Close())
}

// AppendEntries implements raft.Transport. It may shorten r.Entries: Raft reads them after the call, to learn what the follower has
// (updateLastAppended in its replication.go).
func (t *raftTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, r *raft.AppendEntriesRequest, into *raft.AppendEntriesResponse) error {
	switch {
	case len(r.Entries) == 0 && r.PrevLogEntry == 0 && r.LeaderCommitIndex == 0:
		h, _ := t.heartbeats.LoadOrStore(id, new(heartbeats))
		request := *r
		return h.(*heartbeats).send(t.timing.overlap(), r.Term, into, func(into *raft.AppendEntriesResponse) error {
			return t.NetworkTransport.AppendEntries(id, to, &request, into)
		})
	case sizeOf(r.Entries) < largeBatch:
		return t.NetworkTransport.AppendEntries(id, to, r, into)
	}
	for len(r.Entries) > 1 && sizeOf(r.Entries) > maxAppend {
		r.Entries = r.Entries[:len(r.Entries)-1]
	}
	return t.large.AppendEntries(id, to, r, into)
}

// InstallSnapshot implements raft.Transport.
func (t *raftTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, r *raft.InstallSnapshotRequest, into *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.large.InstallSnapshot(id, to, r, into, data)
}

// AppendEntriesPipeline implements raft.Transport.
func (t *raftTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return &pipeline{AppendPipeline: p, commit: t.timing.commit, every: t.timing.repeat()}, nil
}

func sizeOf(entries []*raft.Log) (size int) {
	for _, e := range entries {
		size += len(e.Data)
	}
	return size
}

// dialOnly is a raft.StreamLayer that accepts nothing.
type dialOnly struct {
	raftDial
	name   name
	closed chan struct{}
}

func (d dialOnly) Addr() net.Addr            { return d.name }
func (d dialOnly) Accept() (net.Conn, error) { <-d.closed; return nil, net.ErrClosed }
func (d dialOnly) Close() error              { close(d.closed); return nil }
