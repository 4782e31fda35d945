package standby

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Manager sends standbys of this node's pods to other nodes, and stores the standbys of theirs. The committed state names the
// latest complete standby of each pod. A failover restores that one, and older ones are removed.
type Manager struct {
	Driver       driver.Inspector
	Node         *node.Node
	State        cluster.State
	Checkpointer *checkpointer.Checkpointer
	Checkpoints  *checkpoint.Store
	Images       *images.Fetcher
	Owner        *ownership.Owner
	Readiness    func() cluster.Readiness
	Measurer     *cluster.Measurer
	Replicas     *replica.Store
	Router       *routing.Router
	Source       *source.Source
	Events       *events.Log
	Log          *slog.Logger
	Transport    *transport.Transport

	ended    task.Signal // a renewal has ended
	incoming transfers

	mu       sync.Mutex
	renewals map[string]*renewal // by pod UID
}

const (
	// retryDelay is the delay before a failed renewal is retried.
	retryDelay = 5 * time.Second
	// linkTimeout is how long a transfer waits for a broken link. After that, another node may be a better choice.
	linkTimeout = 30 * time.Second
	// shutdownGrace is how long a stopping agent continues a checkpoint in progress. With a lease below 5 s, the fence may
	// freeze the pod first.
	shutdownGrace = 3 * time.Second
	// pollInterval is how often standbys are checked when nothing is due.
	pollInterval = time.Second
)

// renewal is the replication state of one pod.
type renewal struct {
	chain   *checkpointer.Chain // nil if the next renewal starts a new chain
	node    string              // the standby node of chain
	warned  bool                // see reportRestart
	begun   time.Time           // when the latest renewal started
	ended   time.Time           // when the last finished renewal ended
	next    time.Time           // when the next renewal is due
	running bool
	urgent  bool   // the pod's output is held until the running renewal ends
	problem string // why the last renewal failed, or ""

	missingSince time.Time         // since when the standby node has been unavailable
	refusals     map[string]string // nodes that could not run the pod, and why

	// With output commit: packets sent after since are still held, and waited is the longest delay of those released last.
	since  time.Time
	waited time.Duration
}

// Run renews standbys when they are due, and removes unneeded ones, until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	defer m.saveChains()
	var renewing sync.WaitGroup
	defer renewing.Wait()
	var swept time.Time
	var sweepErr error
	task.Sleep(ctx, pollInterval) // recovery first thaws the pods whose renewal the previous agent left unfinished
	loop := task.Loop{Wake: task.On(m.ended.Watch(ctx)), Failed: task.LogOnce(m.Log.Error, "removing old standbys")}
	loop.RunTimed(ctx, func(ctx context.Context) (time.Duration, error) {
		v := m.State.View()
		m.retain(v)
		for _, pod := range m.sortByDue(m.eligible(v)) {
			if r := m.due(pod); r != nil {
				renewing.Go(func() { m.done(ctx, pod, r, m.renew(ctx, pod, r)) })
			}
		}
		if time.Since(swept) >= pollInterval {
			swept, sweepErr = time.Now(), m.sweep(v)
		}
		return m.untilDue(), sweepErr
	})
}

// eligible returns the pods whose standby could be renewed now. It forgets those that no longer get one.
func (m *Manager) eligible(v state.View) (pods []state.Pod) {
	for _, pod := range v.PodsAt(m.Node.Name) {
		if pod.Migration != "" || m.Owner.Busy(pod.UID) { // a move may use the chain, and locks the pod before v shows it
			continue
		}
		if _, ours := m.Owner.Owns(pod); !ours || pod.Standby == nil || pod.Stopped || pod.Deleting {
			m.Forget(pod.UID)
			continue
		}
		if waiting, err := m.Owner.AwaitsStart(pod); !waiting && err == nil {
			pods = append(pods, pod)
		}
	}
	return pods
}

func (m *Manager) client(node string) peer.Client {
	return peer.Client{Node: node, Transport: m.Transport, Link: peer.NewLink(node, linkTimeout, m.Log)}
}

// Forget drops the replication state of a pod, unless a renewal is running.
func (m *Manager) Forget(uid string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.renewals[uid]; r != nil && !r.running {
		m.endChain(r)
		delete(m.renewals, uid)
	}
}

// retain forgets pods that are no longer here.
func (m *Manager) retain(v state.View) {
	m.mu.Lock()
	all := slices.Collect(maps.Keys(m.renewals))
	m.mu.Unlock()
	for _, uid := range all {
		if pod, _ := v.PodByUID(uid); pod.Node != m.Node.Name {
			m.Forget(uid)
		}
	}
}

// endChain closes the chain, so that the next standby is a full one.
func (m *Manager) endChain(r *renewal) {
	if r.chain == nil {
		return
	}
	if err := r.chain.Close(); err != nil {
		m.Log.Warn("could not stop tracking a pod's memory for its standby", "err", err)
	}
	if r.chain.Pending {
		last := r.chain.Last
		if err := errors.Join(m.Checkpointer.DropSavedChain(last.Pod.UID), m.Checkpoints.Remove(last.Name)); err != nil {
			m.Log.Warn("could not remove an unsent standby", "err", err)
		}
	}
	r.chain = nil
}

// saveChains saves the chains, so that the next agent can continue them.
func (m *Manager) saveChains() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for uid, r := range m.renewals {
		if r.chain == nil {
			continue
		}
		if err := m.Checkpointer.SaveChain(uid, r.node, r.chain); err != nil {
			m.Log.Warn("could not save the checkpoint chain; the next agent will send a full standby", "uid", uid, "err", err)
		}
	}
}

// Problem returns why the standby of a local pod is not being renewed, or "".
func (m *Manager) Problem(uid string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.renewals[uid]; r != nil {
		return r.problem
	}
	return ""
}
