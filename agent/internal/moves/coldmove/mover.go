// Package coldmove moves what has no process to another node: a stopped or completed pod, or a volume without a pod.
//
// The caller commits a [state.ColdMove] and asks the source to send. The target writes the files in place and syncs them. The
// source then commits the new owner. Whichever node is left with the spare copy removes it, and then the record. A restarted agent
// finds all that it has to do in those records.
package coldmove

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// maxResponse limits a response of the source, in bytes.
	maxResponse = 64 << 10
	// cleanupWait is how long the caller waits for the spare copy to go, so that its next move finds the node open.
	cleanupWait = 5 * time.Second
)

// podDriver is what this package needs of the host driver.
type podDriver interface {
	driver.Files
	driver.Checker
	Install(ctx context.Context, p state.Pod, h driver.History) error
	MemoryDirs(p state.Pod) (map[string]string, error)
	MountMemoryDirs(p state.Pod) (map[string]string, error)
}

// Mover starts cold moves between any two nodes, and does this node's part of them.
type Mover struct {
	Node   *node.Node
	Driver podDriver
	// Idle reports whether a pod of this node is stopped or has exited for good.
	Idle      func(state.Pod) (driver.History, bool, error)
	Files     *filesync.Syncer
	Images    *images.Fetcher
	Quota     *storage.Quota
	Owner     *ownership.Owner
	Proposer  *cluster.Proposer
	Teardown  *teardown.Teardown
	Peers     *http.Client
	Transport *transport.Transport
	Events    *events.Log
	Log       *slog.Logger

	busy sync.Map // the IDs of the moves that this node is working on
}

// Info describes a pod or a volume.
type Info struct {
	// Idle means that no process uses it, so it needs a cold move.
	Idle bool
	// Bytes is the size of its files and logs, if it is idle. Images don't count.
	Bytes int64
}

// InspectPod asks a pod's node about it.
func (m *Mover) InspectPod(ctx context.Context, p state.Pod) (Info, error) {
	if p.Kubernetes != nil {
		return Info{}, nil
	}
	return m.inspect(ctx, "inspecting pod "+p.Name, state.BeginColdMove{Source: p.Node, UID: p.UID})
}

// VolumeSize asks an unused volume's node for its size in bytes.
func (m *Mover) VolumeSize(ctx context.Context, name string) (int64, error) {
	v, _ := m.view().Volume(name)
	info, err := m.inspect(ctx, "measuring volume "+name, state.BeginColdMove{Source: v.Node, Volume: name})
	return info.Bytes, err
}

// MovePod moves an idle pod with its files, volumes, logs, exit codes and image layers, and returns its size.
func (m *Mover) MovePod(ctx context.Context, p state.Pod, target string) (bytes int64, err error) {
	return m.move(ctx, "moving pod "+p.Name, state.BeginColdMove{Source: p.Node, Target: target, UID: p.UID, Epoch: p.Epoch})
}

// MoveVolume moves a volume that no pod uses, and returns its size.
func (m *Mover) MoveVolume(ctx context.Context, name, target string) (bytes int64, err error) {
	v, _ := m.view().Volume(name)
	return m.move(ctx, "moving volume "+name, state.BeginColdMove{Source: v.Node, Target: target, Volume: name})
}

// RefusedByTarget reports whether a failed move might succeed with another target.
func RefusedByTarget(err error) bool { return err != nil && len(api.AsError(err).Refusals) > 0 }

func targetError(what, target string, err error) error {
	e := api.Errorf(api.FailedPrecondition, what, "%s did not take it: %w", target, err).WithCure("try again, or choose another node")
	e.Refusals = []api.Refusal{{Node: target, Reason: events.Clip(err.Error())}}
	return e
}

func (m *Mover) inspect(ctx context.Context, what string, c state.BeginColdMove) (Info, error) {
	if r := m.view().Gate(c); !r.OK {
		return Info{}, api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	if c.Source == "" {
		return Info{}, api.Errorf(api.NotFound, what, "it does not exist")
	}
	resp, err := m.client(c.Source).InspectCold(ctx, &droverv1.InspectColdRequest{Uid: c.UID, Volume: c.Volume})
	if err != nil {
		return Info{}, describe(what, err)
	}
	return Info{Idle: resp.GetIdle(), Bytes: clampSize(resp.GetBytes())}, nil
}

func (m *Mover) move(ctx context.Context, what string, c state.BeginColdMove) (int64, error) {
	info, err := m.inspect(ctx, what, c)
	if err != nil {
		return 0, err
	}
	if !info.Idle {
		return 0, describe(what, inUse())
	}
	if why := m.closed(c); why != "" {
		return 0, targetError(what, c.Target, errors.New(why))
	}
	c.ID = node.NewID()
	if err := m.Proposer.Commit(context.WithoutCancel(ctx), what, c); err != nil {
		return 0, err
	}
	if _, err = m.client(c.Source).SendCold(ctx, &droverv1.SendColdRequest{Id: c.ID}); err != nil {
		m.abort(ctx, c.ID)
	}
	// The committed state decides: the response may have been lost after the commit.
	if err := m.Proposer.Sync(context.WithoutCancel(ctx), what); err != nil {
		return 0, err
	}
	arrived := m.arrived(c)
	cleanup, cancel := context.WithTimeout(ctx, cleanupWait)
	defer cancel()
	m.await(cleanup, c.ID, func(g state.ColdMove) bool { return g.ID == "" })
	if err != nil && !arrived {
		return 0, describe(what, err)
	}
	return info.Bytes, nil
}

// closed returns why the target can't take the pod or volume, or "".
func (m *Mover) closed(c state.BeginColdMove) string {
	v, needs := m.view(), state.Needs{Volumes: []string{c.Volume}}
	if p, ok := v.PodByUID(c.UID); ok {
		needs = p.Needs
	}
	return v.Closed(c.Target, c.UID, needs)
}

func (m *Mover) arrived(c state.BeginColdMove) bool {
	volume, _ := m.view().Volume(c.Volume)
	return volume.Node == c.Target || m.view().Owns(c.Target, c.UID, c.Epoch+1)
}

// abort ends a move, unless it was committed. If no majority answers, the two ends abort it later.
func (m *Mover) abort(ctx context.Context, id string) {
	if g, _ := m.view().ColdMove(id); g.Phase != state.Reserved {
		return
	}
	if _, err := m.Proposer.Propose(context.WithoutCancel(ctx), "aborting a move", state.EndColdMove{ID: id}); err != nil {
		m.Log.Warn("could not abort a cold move", "id", id, "err", err)
	}
}

// await returns when done accepts a move's record, which is zero once it is removed, or when ctx ends.
func (m *Mover) await(ctx context.Context, id string, done func(state.ColdMove) bool) {
	for changes := m.Proposer.Watch(ctx); ctx.Err() == nil; {
		if g, _ := m.view().ColdMove(id); done(g) {
			return
		}
		select {
		case <-changes:
		case <-ctx.Done():
		}
	}
}

func (m *Mover) view() state.View { return m.Proposer.View() }

func (m *Mover) client(source string) droverv1connect.ColdMovesClient {
	if source == m.Node.Name {
		return m
	}
	return droverv1connect.NewColdMovesClient(m.Peers, "http://"+source, connect.WithReadMaxBytes(maxResponse))
}

func describe(what string, err error) error {
	e := *api.AsError(err)
	e.What = what
	return &e
}

func inUse() error {
	return api.Errorf(api.FailedPrecondition, "", "it is in use, or about to start").WithCure("move its pod with drover migrate once that runs")
}
