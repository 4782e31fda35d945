package workloads

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// maxRunning limits how many steps run at once.
	maxRunning = 16
	// stepTimeout allows for a large image on a slow link.
	stepTimeout = 30 * time.Minute
	// scanInterval is the shortest time between two scans of all Pod objects.
	scanInterval = 200 * time.Millisecond
	firstRetry   = 2 * time.Second
	// inspectInterval is how soon a waiting pod notices an image for another architecture.
	inspectInterval = 5 * time.Second
)

// An attempt is the work on one version of a Pod object.
type attempt struct {
	object   state.Object
	manifest *pod.Manifest
	invalid  error // why there is no manifest

	step     step // the latest one
	cancel   context.CancelFunc
	err      error // of that step; its goroutine sets it
	failures int
	retry    time.Time

	noImage   map[string]string // the result of the latest inspection; its goroutine sets it
	inspected time.Time
}

// placer is the pod controller. Only the goroutine of run uses its fields. Its maps are keyed by the pod's name.
type placer struct {
	*Controller
	wanted   cluster.Memo[bool]
	active   bool              // there were Pod objects; saves listing them at each commit
	queue    []state.ObjectKey // what is left of the last scan
	scanned  time.Time
	attempts map[string]*attempt
	running  map[string]*attempt
	reserved map[string]state.Pod // about to be created, so that no other pod is given their room
	done     chan *attempt
	ended    task.Signal // follows each send to done
}

func newPlacer(c *Controller) *placer {
	return &placer{
		Controller: c, attempts: map[string]*attempt{}, running: map[string]*attempt{}, reserved: map[string]state.Pod{},
		done: make(chan *attempt, maxRunning),
	}
}

func (p *placer) run(ctx context.Context) {
	task.Loop{Wake: task.On(p.State.Watch(ctx), p.ended.Watch(ctx))}.RunTimed(ctx, func(ctx context.Context) (time.Duration, error) {
		for len(p.done) > 0 {
			p.finish(<-p.done)
		}
		return p.pass(ctx), nil
	})
	for range p.running {
		<-p.done
	}
}

func hasPodObjects(v state.View) bool { return len(v.Objects(state.ObjectPod)) > 0 }

// pass starts the steps that are due. It returns the time until the next pass, or 0 if only a commit can bring new work.
func (p *placer) pass(ctx context.Context) time.Duration {
	v := p.State.View()
	if p.active = p.active || len(p.running) > 0 || p.wanted.Of(v, hasPodObjects) && p.leads(); !p.active {
		return 0
	}
	ready := p.Readiness()
	for _, a := range p.running {
		if stale(v, a.object) || a.step.node != "" && ready(a.step.node) != "" {
			a.cancel()
		}
	}
	if !p.leads() { // running steps continue: every move may pass the leadership on
		p.queue = nil
		clear(p.attempts)
		maps.DeleteFunc(p.reserved, func(name string, _ state.Pod) bool { return p.running[name] == nil })
		p.active = false
		return pollInterval
	}
	delay := scanInterval
	if len(p.queue) == 0 && time.Since(p.scanned) >= scanInterval {
		p.scan(v)
		delay = pollInterval
	}
	if len(p.queue) > 0 && len(p.running) < maxRunning {
		p.work(ctx, v, ready)
	}
	return delay
}

// stale reports whether o was changed or deleted.
func stale(v state.View, o state.Object) bool {
	now, _ := v.Object(o.Key())
	return now.Version() != o.Version()
}

// settled reports whether a Pod object needs no step.
func settled(v state.View, o state.Object) bool {
	p, _ := v.Pod(o.QualifiedName())
	return finished(o) || p.Object == o.Version() && !p.Deleting
}

// scan queues the Pod objects that need a step or a new status, and forgets the attempts that are over.
func (p *placer) scan(v state.View) {
	p.scanned, p.active = time.Now(), false
	for name, a := range p.attempts {
		if p.running[name] == nil && (stale(v, a.object) || settled(v, a.object)) {
			delete(p.attempts, name)
		}
	}
	maps.DeleteFunc(p.reserved, func(name string, _ state.Pod) bool { return p.attempts[name] == nil && p.running[name] == nil })
	for _, o := range v.Objects(state.ObjectPod) {
		if !settled(v, o) || o.Status.Phase == Waiting {
			p.queue = append(p.queue, o.Key())
		}
	}
}

// work takes objects from the queue while there is room for more steps.
func (p *placer) work(ctx context.Context, v state.View, ready cluster.Readiness) {
	assumed := v
	for _, planned := range p.reserved {
		assumed = assumed.WithPod(planned)
	}
	var statuses []state.StatusChange
	measured, fresh, mixed := p.Measurer.Cached(), false, len(v.Architectures()) > 1
	for ; len(p.queue) > 0 && len(p.running) < maxRunning; p.queue = p.queue[1:] {
		o, ok := v.Object(p.queue[0])
		name := o.QualifiedName()
		if !ok || finished(o) || p.running[name] != nil {
			continue
		}
		if settled(v, o) {
			statuses = append(statuses, statusChange(o, state.ObjectStatus{})...)
			continue
		}
		a := p.attempt(o)
		if _, placed := p.reserved[name]; mixed && !placed && a.wantsInspection() {
			p.start(ctx, a, step{verb: inspect})
			continue
		}
		in := placement{
			object: o, manifest: a.manifest, view: v, assumed: assumed, ready: ready, measurer: p.Measurer, measured: measured, noImage: a.noImage,
			prepared: p.reserved[name].Node,
		}
		s := a.next(in)
		if s.verb == create && !fresh && a.manifest.NodeName() == "" { // pods that only wait must not keep the nodes busy
			measured, fresh = p.Measurer.Fresh(ctx), true
			in.measured = measured
			s = a.next(in)
		}
		if s.verb == wait {
			statuses = append(statuses, p.wait(v, o, s.why)...)
			continue
		}
		if s.node != "" {
			p.reserved[name] = state.Pod{Name: name, UID: o.UID, Node: s.node, Needs: a.manifest.Needs(), Manifest: o.Manifest}
			assumed = assumed.WithPod(p.reserved[name])
		}
		if a.failures == 0 { // the old reason to wait is gone
			statuses = append(statuses, statusChange(o, state.ObjectStatus{})...)
		}
		p.start(ctx, a, s)
	}
	p.change(ctx, state.ChangeObjects{Status: statuses})
}

// wait reports why a pod waits. It keeps its room only while its predecessor is being removed.
func (p *placer) wait(v state.View, o state.Object, why string) []state.StatusChange {
	change := statusChange(o, state.ObjectStatus{Phase: Waiting, Reason: why})
	if old, _ := v.Pod(o.QualifiedName()); !old.Deleting {
		delete(p.reserved, o.QualifiedName())
		if change != nil {
			p.Events.Emit(events.Event{Type: events.Warning, Reason: Waiting, Pod: o.QualifiedName(), Series: o.UID, Message: why})
		}
	}
	return change
}

func (p *placer) attempt(o state.Object) *attempt {
	a := p.attempts[o.QualifiedName()]
	if a == nil || a.object.Version() != o.Version() {
		a = &attempt{object: o}
		a.manifest, a.invalid = pod.ParseManifest(o.Manifest)
		p.attempts[o.QualifiedName()] = a
		delete(p.reserved, o.QualifiedName())
	}
	return a
}

// wantsInspection is false for a pod that names its node: that node knows best what it can get.
func (a *attempt) wantsInspection() bool {
	return a.invalid == nil && a.manifest.NodeName() == "" && time.Since(a.inspected) > inspectInterval && time.Now().After(a.retry)
}

func (a *attempt) next(p placement) step {
	switch {
	case a.invalid != nil:
		return step{why: a.invalid.Error()}
	case a.err != nil && time.Now().Before(a.retry):
		return step{why: a.err.Error()}
	}
	return p.next()
}

func (p *placer) start(ctx context.Context, a *attempt, s step) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	a.step, a.cancel = s, cancel
	p.running[a.object.QualifiedName()] = a
	go func() {
		defer cancel()
		if s.verb == inspect {
			a.noImage, a.inspected, a.err = p.Unfit(ctx, p.State.View(), a.manifest), time.Now(), nil
		} else {
			a.err = p.execute(ctx, a.object, a.manifest, s)
		}
		p.done <- a
		p.ended.Notify()
	}()
}

func (p *placer) finish(a *attempt) {
	name := a.object.QualifiedName()
	delete(p.running, name)
	if a.err != nil || a.step.verb != replace {
		delete(p.reserved, name)
	}
	if a.err != nil {
		a.failures++
		a.retry = time.Now().Add(backOff(firstRetry, a.failures))
	}
}

func (c *Controller) execute(ctx context.Context, o state.Object, m *pod.Manifest, s step) error {
	if s.node != "" {
		permits := authz.Permits{Proposer: &cluster.Proposer{State: c.State, Log: c.Log}}
		if err := permits.Create(ctx, s.node, m, o.Version()); err != nil {
			return err
		}
		if err := c.Nodes.Place(ctx, s.node, o, s.verb == replace); err != nil {
			return fmt.Errorf("on %s: %w", s.node, err)
		}
	}
	switch s.verb {
	case update:
		return c.commit(ctx, state.UpdatePod{Name: s.old.Name, UID: s.old.UID, Object: o.Version(), Manifest: o.Manifest})
	case evict:
		return c.remove(ctx, s.old, state.MarkDeleting{Name: s.old.Name, UID: s.old.UID}, "Evicted", "it has finished, and pod "+o.QualifiedName()+" needs its room")
	case replace:
		v, ready := c.State.View(), c.Readiness()
		if now, _ := v.Pod(s.old.Name); now.Epoch != s.old.Epoch || now.Stopped || now.Migration != "" || ready(now.Node) != "" || awaitedMember(v, o, ready) != "" {
			return nil // it changed while the images were fetched, so decide again
		}
		return c.remove(ctx, s.old, state.ReplacePod{Name: s.old.Name, UID: s.old.UID, Object: o.Version()}, "Replacing", "its manifest has changed")
	case wait, create, inspect:
	}
	return nil
}

// remove commits the removal of a pod, and records why.
func (c *Controller) remove(ctx context.Context, p state.Pod, command state.Command, reason, message string) error {
	err := c.commit(ctx, command)
	if err == nil {
		c.Events.Emit(events.Event{Type: events.Normal, Reason: reason, Pod: p.Name, Message: message})
	}
	return err
}
