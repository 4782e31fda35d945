package history

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// meshPrefix begins the ids of events that any server may record. All other ids begin with their node's name and a slash.
const meshPrefix = "mesh:"

// consensus is what this package reads of the quorum.
type consensus interface {
	View() state.View
	Status() quorum.Status
}

// Service is one node's part in the mesh's history. It implements [api.History].
type Service struct {
	Node    string
	Version string
	Events  *events.Log
	Quorum  consensus
	Members func() []gossip.Member
	Peers   *http.Client
	Log     *slog.Logger
}

// Run sends this node's records to the servers. On the leader it also records which nodes come and go. It returns when ctx ends.
func (s *Service) Run(ctx context.Context) {
	s.Events.Emit(events.Event{Type: events.Normal, Reason: "AgentStarted", Series: s.Version, Message: "the agent started, version " + s.Version})
	var loops sync.WaitGroup
	loops.Go(func() { s.watchNodes(ctx) })
	s.forward(ctx)
	loops.Wait()
}

// servers returns the names of the mesh's servers.
func (s *Service) servers() []string {
	status := s.Quorum.Status()
	return slices.Concat(status.Voters, status.Joining)
}

// states returns what gossip says of each node that it has heard of.
func (s *Service) states() map[string]gossip.State {
	states := map[string]gossip.State{}
	for _, m := range s.Members() {
		states[m.Node] = m.State
	}
	states[s.Node] = gossip.Alive
	return states
}
