package cluster

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// retryDelay is the pause before a failed proposal is repeated.
const retryDelay = time.Second

// proposeAttempt is how long one attempt may make no progress. The agent then logs the failure and tries again.
const proposeAttempt = 5 * time.Second

// introduction returns the first commands of a node: its mesh settings, and its own registration.
func introduction(c configs.Config, self state.Node, meshID string) []state.Command {
	commands := []state.Command{
		state.SetMesh{PodCIDR: c.PodCIDR, PodCIDR6: c.PodCIDR6, ID: meshID, Backend: c.Overlay.Backend},
		state.RegisterNode{Node: self},
	}
	// The mark is written after these commands. So a crash can't leave the mesh open, and a restart doesn't undo drover mesh trust open.
	if first, err := BootstrapServers(c); c.Trust == configs.Strict && (err != nil || len(first) > 0) {
		commands = append(commands, state.RaiseFeatureLevel{Level: state.MaxFeatureLevel, NewMesh: true}, state.SetTrust{Strict: true})
	}
	return commands
}

// Insist proposes a command until it is committed. It returns false if ctx ends first.
func (p *Proposer) Insist(ctx context.Context, c state.Command) bool {
	for {
		attempt, cancel := progress.WithTimeout(ctx, proposeAttempt)
		r, err := p.State.Propose(attempt, c)
		cancel()
		switch {
		case err == nil && r.OK:
			return true
		case err == nil:
			p.Log.Error("the mesh refused this node's command", "command", c.Kind(), "reason", r.Reason)
		case ctx.Err() == nil:
			p.Log.Warn("could not reach the mesh; retrying", "command", c.Kind(), "err", err)
		}
		if !task.Sleep(ctx, retryDelay) {
			return false
		}
	}
}

// Register adds this node to the mesh and waits until its view is current. created reports whether this call created the mesh.
// ok is false if ctx ends first.
func (p *Proposer) Register(ctx context.Context, c configs.Config, self state.Node) (created, ok bool) {
	meshID := node.NewID()    // the mesh keeps the first one that is proposed
	if len(c.Endpoints) > 0 { // a new mesh can't record them, and an older one must not forget them for a moment
		if !p.catchUp(ctx) {
			return false, false
		}
		if p.State.View().FeatureLevel() >= state.LevelNAT {
			self.Endpoints = c.Endpoints
		}
	}
	for _, command := range introduction(c, self, meshID) {
		if !p.Insist(ctx, command) {
			return false, false
		}
	}
	if err := markBootstrapped(c); err != nil {
		p.Log.Warn("this node could create a second mesh if it loses its log", "err", err)
	}
	if !p.catchUp(ctx) {
		return false, false
	}
	return p.State.View().MeshID() == meshID, true
}

func (p *Proposer) catchUp(ctx context.Context) bool {
	for p.State.Sync(ctx) != nil {
		if !task.Sleep(ctx, retryDelay) {
			return false
		}
	}
	return true
}
