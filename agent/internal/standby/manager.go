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
	"github.com/drover-mesh/drover/agent/internal/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/images"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/internal/replica"
	"github.com/drover-mesh/drover/agent/internal/source"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Manager keep what this node's pods are on other nodes, and what pods of others are here. The latest whole one is in the committed
// state: from that a pod goes on, and older ones are removed.
type Manager struct {
	Driver       driver.Inspector
	Node         *node.Node
	State        cluster.State
	Checkpointer *checkpointer.Checkpointer
	Checkpoints  *checkpoint.Store
	Images       *images.Fetcher
	Owner        *ownership.Owner
	Readiness    func() cluster.Readiness
	Replicas     *replica.Store
	Router       *network.Router
	Source       *source.Source
	Log          *slog.Logger

	Transport *transport.Transport

	ended    chan struct{} // says that a renewal has ended; coalesces
	incoming transfers

	mu       sync.Mutex
	renewals map[string]*renewal // by UID of the pod
}

const (
	// retryDelay is how soon it is tried again to renew a standby.
	retryDelay = 5 * time.Second
	// linkTimeout is how long one that is under way waits for a link that is cut. Then there may be a better node for it.
	linkTimeout = 30 * time.Second
	// captureTime is for how long an agent that ends goes on with a checkpoint that it is making. With a lease below 5 s the fence may freeze
	// the pod before.
	captureTime = 3 * time.Second
)

// renewal is how the standby of a pod is kept.
type renewal struct {
	chain   *checkpointer.Chain // nil: the next one begins another
	node    string              // has the last of them
	begun   time.Time           // the latest
	ended   time.Time           // the one before that, if it is going
	next    time.Time           // when the next is due
	running bool
	urgent  bool   // the one that is going: what the pod sends waits for it
	problem string // why it has failed, "" if it has not

	missingSince time.Time         // since when the node that has the standby is found to be away
	refusing     map[string]string // nodes that couldn't run the pod when they were asked, and why

	// Of a pod that commits its output to it: what it has sent since then waits, and how long it did at most when the last of it left.
	since  time.Time
	waited time.Duration
}

func (m *Manager) client(node string) peer.Client {
	return peer.Client{Node: node, Transport: m.Transport, Link: peer.NewLink(node, linkTimeout, m.Log)}
}

// Run renews standbys when they are due, and removes those that nobody needs, until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	m.ended = make(chan struct{}, 1)
	defer m.saveChains()
	var renewing sync.WaitGroup
	defer renewing.Wait()
	var swept time.Time
	for m.await(ctx) {
		v := m.State.View()
		m.retain(v)
		var able []state.Pod
		for _, s := range v.Pods() {
			if s.Node == m.Node.Name && s.Migration != "" { // the move may continue it
				continue
			}
			if _, ours := m.Owner.Owns(s); !ours || s.Standby == nil || s.Stopped || s.Deleting {
				m.Forget(s.UID)
				continue
			}
			if waits, err := m.Owner.AwaitsStart(s); waits || err != nil || m.Owner.Busy(s.UID) {
				continue
			}
			able = append(able, s)
		}
		for _, s := range m.inTurn(able) {
			if r := m.due(s); r != nil {
				renewing.Go(func() { m.done(ctx, s, r, m.renew(ctx, s, r)) })
			}
		}
		if time.Since(swept) < pollInterval {
			continue
		}
		swept = time.Now()
		if err := m.sweep(v); err != nil {
			m.Log.Error("removing old standbys", "err", err)
		}
	}
}

func (m *Manager) Forget(uid string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.renewals[uid]; r != nil && !r.running {
		m.endChain(r)
		delete(m.renewals, uid)
	}
}

// retain forgets pods that are gone.
func (m *Manager) retain(v state.View) {
	there := map[string]bool{}
	for _, s := range v.Pods() {
		there[s.UID] = true
	}
	m.mu.Lock()
	all := slices.Collect(maps.Keys(m.renewals))
	m.mu.Unlock()
	for _, uid := range all {
		if !there[uid] {
			m.Forget(uid)
		}
	}
}

// endChain has the next standby begin anew.
func (m *Manager) endChain(r *renewal) {
	if r.chain == nil {
		return
	}
	if err := r.chain.Close(); err != nil {
		m.Log.Warn("a pod's memory is still looked at for its standby", "err", err)
	}
	if r.chain.Pending {
		last := r.chain.Last
		if err := errors.Join(m.Checkpointer.DropSavedChain(last.Pod.UID), m.Checkpoints.Remove(last.Name)); err != nil {
			m.Log.Warn("a standby that was not sent takes room", "err", err)
		}
	}
	r.chain = nil
}

// saveChains leaves to the next agent what it needs to go on with the standbys of pods.
func (m *Manager) saveChains() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for uid, r := range m.renewals {
		if r.chain == nil {
			continue
		}
		if err := m.Checkpointer.SaveChain(uid, r.node, r.chain); err != nil {
			m.Log.Warn("the next agent will send all of a pod to its standby", "uid", uid, "err", err)
		}
	}
}

// Problem says why the standby of a pod of this node is not renewed, or returns "".
func (m *Manager) Problem(uid string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.renewals[uid]; r != nil {
		return r.problem
	}
	return ""
}

// pollInterval is how often standbys are checked when nothing is due.
const pollInterval = time.Second
