package quorum

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A Status describes the quorum as this node sees it.
type Status struct {
	Node string `json:"node"`
	// Role is "leader", "follower" or "candidate" on a server, "joining" on one that has no vote yet, "plain" on
	// any other node, or "closed".
	Role string `json:"role"`
	// Leader is empty while none is known.
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// Applied is the View's index.
	Applied uint64 `json:"applied"`
	// LastContact is the time since this node heard from the leader, or from the server that it follows. It is 0 on the leader,
	// and negative if there was no contact yet.
	LastContact time.Duration `json:"lastContact"`
	// Follows is the server that this node follows, if it is plain or has no vote yet.
	Follows string `json:"follows,omitempty"`
	// Voters and Joining are the sorted servers with and without a vote, as far as this node knows.
	Voters  []string `json:"voters"`
	Joining []string `json:"joining"`
	Lag     Lag      `json:"lag,omitempty"`
	// Waiting tells the user about a pending membership change, or a problem with the stream from a server.
	Waiting string `json:"waiting,omitempty"`
}

// Leader returns the name of the leader as far as this node knows, or "".
func (q *Quorum) Leader() string {
	if s := q.raftNode.Load(); s != nil {
		if leader := s.leader(); leader != "" {
			return leader
		}
	}
	if f := q.follower.Load(); f != nil {
		return f.leader()
	}
	return ""
}

// Status returns the current status.
func (q *Quorum) Status() Status {
	st := Status{Node: q.cfg.Node, Role: "plain", Leader: q.Leader(), Applied: q.View().Index(), LastContact: -1, Lag: q.Lag()}
	if q.cfg.Server {
		st.Role = "joining"
	}
	if f := q.follower.Load(); f != nil {
		var n serverInfo
		n, st.LastContact, st.Follows = f.lastInfo()
		st.Waiting = f.currentProblem()
		st.Term, st.Voters, st.Joining = n.Term, n.Voters, n.Joining
	}
	if s := q.raftNode.Load(); s != nil {
		m := s.members()
		if len(m.voters) > 0 {
			st.Term, st.Voters, st.Joining = s.raft.CurrentTerm(), m.voters, m.joining
		}
		if m.suffrage(q.cfg.Node) == voter {
			st.Role = role(s.raft.State())
		}
		if last := s.raft.LastContact(); s.leads() {
			st.LastContact = 0
		} else if !last.IsZero() {
			st.LastContact = time.Since(last)
		}
	}
	if why := q.waiting.Load(); why != nil && st.Waiting == "" && (st.Role == "joining" || st.Role == "plain") {
		st.Waiting = *why
	}
	if s := q.raftNode.Load(); s != nil {
		if held := s.held.Load(); held != nil && *held != "" {
			st.Waiting = *held
		}
	}
	if q.ctx.Err() != nil {
		st.Role = "closed"
	}
	return st
}

func role(s raft.RaftState) string {
	switch s {
	case raft.Leader:
		return "leader"
	case raft.Candidate:
		return "candidate"
	default:
		return "follower"
	}
}

// servers returns the other servers that this node knows: the leader, the rest of the Raft configuration, the bootstrap servers,
// and those that peers have reported.
func (q *Quorum) servers() []string {
	st := q.Status()
	known := slices.Concat(st.Voters, st.Joining)
	for _, s := range q.cfg.Bootstrap {
		known = append(known, s.Name)
	}
	if hint := q.hint.Load(); hint != nil {
		known = append(known, hint.servers...)
	}
	var names []string
	for _, name := range known {
		if name != q.cfg.Node && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if i := slices.Index(names, st.Leader); i > 0 {
		names = slices.Insert(slices.Delete(names, i, i+1), 0, st.Leader)
	}
	return names
}
