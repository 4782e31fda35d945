package quorum

import (
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// timing holds the durations that depend on the latency between servers.
type timing struct {
	heartbeat time.Duration // silence after which a follower suspects its leader
	election  time.Duration // time after which a candidate retries
	lease     time.Duration // silence from the majority after which a leader steps down
	commit    time.Duration // a follower learns of a commit within twice this time
	rpc       time.Duration // how long a call to a peer may make no progress
	hedge     time.Duration // delay before a proposal is also sent through another server
	retry     time.Duration // between attempts to propose
	snapshot  time.Duration // a long log is compacted within twice this time
}

// wan suits round trips of up to a satellite's. A leader sends a heartbeat every 120 to 440 ms, so at least one can be lost before a
// follower suspects it. Round trips of over 200 ms need a longer lease, see [SafeLease].
func wan() timing {
	return timing{
		heartbeat: 1200 * time.Millisecond,
		election:  1500 * time.Millisecond,
		lease:     1000 * time.Millisecond,
		commit:    20 * time.Millisecond,
		rpc:       2 * time.Second,
		hedge:     400 * time.Millisecond,
		retry:     100 * time.Millisecond,
		snapshot:  time.Minute,
	}
}

// electionTrips is how many round trips pass between the suspicion of a leader and a lease from the next one: a pre-vote, a
// vote, the new leader's first entry, the renewal and its check of the leadership, and three for new connections and retries.
const electionTrips = 8

// SafeLease returns the shortest lease, in whole seconds, that outlasts the loss of the leader if servers are rtt apart. With a
// shorter one, healthy nodes freeze their pods during the election. A split vote can take longer still.
func SafeLease(rtt time.Duration) time.Duration {
	election := 2*wan().heartbeat + electionTrips*rtt
	lease := election * 3 / 2 // a third has passed when a renewal is due, see state.RenewEvery
	return (lease + time.Second - 1).Truncate(time.Second)
}

// beat is how often a server shows its followers that it is there. Below a second, that replaces the transport's heartbeats.
func (t timing) beat() time.Duration { return t.heartbeat * 3 / 4 }

// seek is how soon a follower first tries to switch to a better server.
func (t timing) seek() time.Duration { return t.heartbeat / 4 }

// overlap is how long a leader waits for the response to a heartbeat before it sends another.
func (t timing) overlap() time.Duration { return t.heartbeat / 6 }

// largeTimeout is how long a large transfer may show no progress. Buffers hide the progress of its last 256 KiB, and the transport
// notices a dead link much sooner.
func (t timing) largeTimeout() time.Duration { return 30 * t.rpc }

// repeat is how often a leader repeats an unchanged commit index: as often as it sends heartbeats.
func (t timing) repeat() time.Duration { return t.heartbeat / 8 }

// silence is how long a follower waits for any data before it drops a server.
func (t timing) silence() time.Duration { return 2 * t.heartbeat }

// stall is how long a follower may read nothing, and how long a node may lag before it says so.
func (t timing) stall() time.Duration { return 5 * t.rpc }

// settle is how long a new leader observes before it removes a server, and how long a joining server must keep up to get a vote.
func (t timing) settle() time.Duration { return 2 * t.rpc }

// intent is how long a leader remembers a node's request. Nodes repeat it every heartbeat.
func (t timing) intent() time.Duration { return 2 * (t.heartbeat + t.rpc) }

// inFlight limits the pending calls to one follower. Raft sends the commit index every commit interval, even when idle. With its
// default limit of two, a new entry could wait a round trip for those calls. This covers 200 ms at 20 ms per call several times
// over.
const inFlight = 64

// pool is the number of connections kept per peer, for overlapping heartbeats, the pipeline and votes.
const pool = 6

func (t timing) raft(node string, logger hclog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(node)
	c.HeartbeatTimeout = t.heartbeat
	c.ElectionTimeout = t.election
	c.LeaderLeaseTimeout = t.lease
	c.CommitTimeout = t.commit
	// The state is small; a restart that replays a thousand commands takes some milliseconds.
	c.SnapshotThreshold = 1024
	c.TrailingLogs = tailEntries
	c.SnapshotInterval = t.snapshot
	c.NoLegacyTelemetry = true
	c.Logger = logger
	return c
}

// transport has no Timeout, which would cover a whole call. The streams have their own.
func (t timing) transport(s raft.StreamLayer, pool int, logger hclog.Logger) *raft.NetworkTransportConfig {
	return &raft.NetworkTransportConfig{
		Stream: s, MaxPool: pool, MaxRPCsInFlight: inFlight, Logger: logger,
		MsgpackUseNewTimeFormat: true,
	}
}
