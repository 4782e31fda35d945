package dispatch

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// Each cluster runs one range of a StatefulSet's ordinals. So its pods change clusters one at a time, from an end of that range.

// statefulSetOf returns the namespace and name of a kubelet's pod's StatefulSet, or "".
func statefulSetOf(p state.Pod) string {
	var object metav1.PartialObjectMetadata
	_ = json.Unmarshal(p.Manifest, &object) // then it has no labels
	name := object.Labels["statefulset.kubernetes.io/pod-name"]
	if i := strings.LastIndexByte(name, '-'); i > 0 && p.Kubernetes != nil {
		return p.Kubernetes.Namespace + "/" + name[:i]
	}
	return ""
}

// CheckCrossingTogether refuses a group that would take several pods of one StatefulSet to another cluster.
func CheckCrossingTogether(pods []state.Pod) error {
	var sets []string
	for _, p := range pods {
		set := statefulSetOf(p)
		if set != "" && slices.Contains(sets, set) {
			return oneAtATime(p)
		}
		sets = append(sets, set)
	}
	return nil
}

func oneAtATime(p state.Pod) error {
	return api.Errorf(api.FailedPrecondition, "moving "+p.Name+" in a group", "the pods of StatefulSet %s change clusters one at a time", statefulSetOf(p)).
		WithCure("select at most one of them")
}

// crossings are the moves of StatefulSets' pods between clusters that this node has been asked for.
type crossings struct {
	mu     sync.Mutex
	queues map[string]*queue // by StatefulSet
}

// A queue is guarded by crossings.mu.
type queue struct {
	changed *sync.Cond
	busy    bool
	members int
	refused int // the members that were refused since the last move
	moved   int
}

// run waits for the pod's turn. A pod that is refused tries again whenever another has moved, as it may be at an end of the range then.
func (c *crossings) run(ctx context.Context, p state.Pod, grouped bool, move func() (api.Report, error)) (report api.Report, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	q, leave := c.join(ctx, statefulSetOf(p))
	defer leave()
	if grouped && q.members > 1 { // the members of a group would wait for each other
		return report, oneAtATime(p)
	}
	for {
		if q.await(ctx, func() bool { return !q.busy }); ctx.Err() != nil {
			return report, api.Errorf(api.Canceled, "moving "+p.Name, "it was cancelled before anything had changed")
		}
		q.busy = true
		c.mu.Unlock()
		report, err = move()
		c.mu.Lock()
		if q.busy = false; err == nil {
			q.moved, q.refused = q.moved+1, 0
		}
		if err == nil || api.AsError(err).Code != api.FailedPrecondition || !q.awaitMove(ctx) {
			return report, err
		}
	}
}

// join enters a StatefulSet's queue. The caller holds mu, also when it leaves.
func (c *crossings) join(ctx context.Context, set string) (q *queue, leave func()) {
	if c.queues == nil {
		c.queues = map[string]*queue{}
	}
	if q = c.queues[set]; q == nil {
		q = &queue{changed: sync.NewCond(&c.mu)}
		c.queues[set] = q
	}
	q.members++
	unhook := context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		q.changed.Broadcast()
	})
	return q, func() {
		unhook()
		if q.members--; q.members == 0 {
			delete(c.queues, set)
		}
		q.changed.Broadcast()
	}
}

func (q *queue) await(ctx context.Context, done func() bool) {
	for !done() && ctx.Err() == nil {
		q.changed.Wait()
	}
}

// awaitMove reports whether another member has moved, or false once all have been refused.
func (q *queue) awaitMove(ctx context.Context) bool {
	before := q.moved
	q.refused++
	q.changed.Broadcast()
	if q.await(ctx, func() bool { return q.moved > before || q.refused == q.members }); q.moved == before {
		q.refused--
	}
	return q.moved > before
}
