package quorum

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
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

	sending   transfers // all large calls
	advancing transfers // those that are no repeats for a failing server
	failing   sync.Map  // names of the servers that did not store the last large call
}

func newRaftTransport(s *streams, large raftDial, t timing, logger hclog.Logger) *raftTransport {
	r := &raftTransport{NetworkTransport: raft.NewNetworkTransportWithConfig(t.transport(s, pool, logger)), timing: t}
	counted := func(node string) (net.Conn, error) {
		c, err := large(node)
		if err != nil {
			return nil, err
		}
		if _, failing := r.failing.Load(node); !failing {
			c = r.advancing.count(c)
		}
		return r.sending.count(c), nil
	}
	r.large = raft.NewNetworkTransportWithConfig(t.transport(dialOnly{counted, s.name, make(chan struct{})}, 0, logger)) // a stream for each call
	return r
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
	*into = raft.AppendEntriesResponse{} // Raft reuses it
	err := t.large.AppendEntries(id, to, r, into)
	return t.note(to, err, !into.Success && !into.NoRetryBackoff && into.Term == r.Term)
}

// InstallSnapshot implements raft.Transport.
func (t *raftTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, r *raft.InstallSnapshotRequest, into *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.large.InstallSnapshot(id, to, r, into, data)
	return t.note(to, err, !into.Success && into.Term == r.Term)
}

// note records how a large call has ended, and returns err. A broken link says nothing about the server.
func (t *raftTransport) note(to raft.ServerAddress, err error, rejected bool) error {
	if rejected || err != nil && strings.HasSuffix(err.Error(), os.ErrDeadlineExceeded.Error()) { // see plainTimeout
		t.failing.Store(string(to), nil)
	} else if err == nil {
		t.failing.Delete(string(to))
	}
	return err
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
