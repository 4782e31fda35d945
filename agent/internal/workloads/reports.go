package workloads

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// A podReport is what a node tells the leader about its applied pods.
type podReport struct {
	Basis uint64    `json:"basis"` // see basisOf
	Pods  []api.Pod `json:"pods"`
}

// basisOf identifies the leader's term and what the state says of a node's pods. A report holds only while they stay the same.
func basisOf(v state.View, node string) uint64 {
	h := fnv.New64a()
	fmt.Fprintln(h, v.Reign().Term)
	for _, p := range v.PodsAt(node) {
		fmt.Fprintln(h, p.UID, p.Epoch, p.Migration, p.Stopped, p.Deleting, p.Object.Generation, v.PodReady(p.UID))
	}
	return h.Sum64()
}

// A reporter sends each change of this node's pods to the leader, which then need not ask.
type reporter struct {
	node  string
	state meshState
	send  func(ctx context.Context, leader string, report []byte) error

	latest  atomic.Pointer[[]byte]
	changed task.Signal
}

func newReporter(mesh meshState, peers Peers) *reporter {
	return &reporter{node: peers.Node, state: mesh, send: peers.report}
}

// note takes this node's pods, as listed after v was read. It keeps only what the controllers use.
func (r *reporter) note(v state.View, pods []api.Pod) {
	report := podReport{Basis: basisOf(v, r.node)}
	for _, p := range pods {
		if stored, _ := v.PodByUID(p.UID); stored.Object.UID != "" {
			report.Pods = append(report.Pods, api.Pod{UID: p.UID, Epoch: p.Epoch, Phase: p.Phase, Reason: p.Reason, Containers: p.Containers})
		}
	}
	var encoded []byte
	if len(report.Pods) > 0 && v.FeatureLevel() >= state.LevelWorkloads {
		if encoded, _ = json.Marshal(report); len(encoded) > maxReport { // these types always encode
			encoded = []byte("{}") // it has no basis, so the leader asks
		}
	}
	if before := r.latest.Swap(&encoded); before == nil || !bytes.Equal(*before, encoded) {
		r.changed.Notify()
	}
}

func (r *reporter) run(ctx context.Context) {
	var sent []byte
	var to string
	task.Loop{Wake: task.On(r.changed.Watch(ctx)), Rest: pollInterval}.Run(ctx, func(ctx context.Context) error {
		latest, leader := r.latest.Load(), r.state.Leader()
		if latest == nil || *latest == nil || leader == to && bytes.Equal(*latest, sent) {
			return nil
		}
		if sent = nil; leader == "" {
			return errors.New("there is no leader")
		}
		ctx, cancel := context.WithTimeout(ctx, commitTimeout)
		defer cancel()
		err := r.send(ctx, leader, *latest)
		if err == nil {
			sent, to = *latest, leader
		}
		return err
	})
}

// reports holds the latest report of each node. The zero value is ready for use.
type reports struct {
	changed task.Signal

	mu     sync.Mutex
	byNode map[string]heldReport
}

type heldReport struct {
	podReport
	doubted bool // the node did not answer when it was last asked
}

// put stores a node's report, unless the node has given up on it and may have sent a later one.
func (all *reports) put(ctx context.Context, v state.View, node string, encoded []byte) error {
	var report podReport
	if err := json.Unmarshal(encoded, &report); err != nil {
		return fmt.Errorf("reading the report of %s: %w", node, err)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if all.byNode == nil {
		all.byNode = map[string]heldReport{}
	}
	all.byNode[node] = heldReport{podReport: report}
	maps.DeleteFunc(all.byNode, func(name string, _ heldReport) bool { _, member := v.Node(name); return !member })
	all.changed.Notify()
	return nil
}

// of returns a node's pods, if its report still holds.
func (all *reports) of(v state.View, node string) ([]api.Pod, bool) {
	all.mu.Lock()
	report, ok := all.byNode[node]
	all.mu.Unlock()
	return report.Pods, ok && !report.doubted && report.Basis == basisOf(v, node)
}

func (all *reports) doubt(node string, doubted bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if report, ok := all.byNode[node]; ok {
		all.byNode[node] = heldReport{report.podReport, doubted}
	}
}
