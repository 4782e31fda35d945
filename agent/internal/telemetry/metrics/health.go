package metrics

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
)

const (
	// aliveTimeout is how long the agent's components may take to respond.
	aliveTimeout = 5 * time.Second
	// staleAfter is the silence of the servers after which the node's view is no longer current. They send a
	// heartbeat at least every second.
	staleAfter = 10 * time.Second
)

// health answers /healthz and /readyz.
type health struct {
	node     string
	from     Sources
	checking singleflight.Group // concurrent requests share one check
}

// whyNotAlive returns "" if the agent responds. It asks no other node, because a restart would not bring that back.
func (h *health) whyNotAlive(ctx context.Context) string {
	_, err, _ := h.checking.Do("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), aliveTimeout)
		defer cancel()
		return nil, h.from.Alive(ctx)
	})
	if err != nil {
		return "the agent does not respond: " + err.Error()
	}
	return ""
}

// whyNotReady returns "" if the node is registered, knows a leader, and has a current view.
func (h *health) whyNotReady() string {
	status := h.from.Quorum.Status()
	if status.Leader == "" {
		return "this node knows no leader: it must reach a majority of the servers"
	}
	select {
	case <-h.from.CaughtUp:
	default:
		return "this node has not registered and caught up with the mesh yet"
	}
	if _, ok := h.from.Quorum.View().Node(h.node); !ok {
		return "this node was removed from the mesh"
	}
	if status.LastContact > staleAfter {
		return fmt.Sprintf("this node's view is out of date: it last heard from a server %s ago", status.LastContact.Round(time.Second))
	}
	return cluster.DescribeLag(h.node, status.Lag)
}

// answer responds with "ok", or with the problem and the status 503.
func answer(w http.ResponseWriter, problem string) {
	if problem != "" {
		http.Error(w, problem, http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}
