package drain

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/state"
)

const (
	// assumedSize stands in for the state of a running pod that has neither a measurement nor a memory request, in bytes.
	assumedSize = 64 << 20
	// surveyTimeout limits each of the two surveys before a plan: of sizes and of link rates. A tenth of the deadline does too.
	surveyTimeout = 15 * time.Second
	// maxInspections limits how many pods are inspected at once.
	maxInspections = 32
)

type groupMover interface {
	Move(ctx context.Context, members []group.Member, o api.MoveOptions, progress func(pod string) api.Progress) (api.GroupReport, error)
}

// An evacuation makes the plan for a site's drain or undrain, and a drain that follows it.
type evacuation struct {
	site     string
	back     bool // it is an undrain
	options  api.DrainOptions
	view     func() state.View
	ready    func(node string) (why string)
	measurer *cluster.Measurer
	busy     func(uid string) bool
	measured state.Measurements
	dispatch group.Dispatcher
	cold     ColdMover
	groups   groupMover

	plan sitePlan
}

func (e *evacuation) deadline() time.Duration {
	return time.Duration(e.options.TimeoutMS) * time.Millisecond
}

// pods returns what has to move. A node that someone has uncordoned is no longer drained.
func (e *evacuation) pods() (free []state.Pod, blocked []blockedPod) {
	v := e.view()
	for _, n := range v.NodesAt(e.site) {
		var now []state.Pod
		var later []blockedPod
		switch {
		case e.back && e.options.Return:
			now, later = toReturn(v, n.Name)
		case !e.back && (n.Cordoned || e.options.DryRun):
			now, later = toDrain(v, n.Name, e.busy)
		}
		for _, p := range now {
			if why := e.unreachable(p); why != "" {
				later = append(later, blockedPod{Pod: p, why: why})
			} else {
				free = append(free, p)
			}
		}
		for _, p := range later { // a move within the site blocks its pod at both ends
			if !slices.ContainsFunc(blocked, func(q blockedPod) bool { return q.UID == p.UID }) {
				blocked = append(blocked, p)
			}
		}
	}
	return free, blocked
}

func (e *evacuation) unreachable(p state.Pod) string {
	if why := e.ready(p.Node); why != "" {
		return "its node is not ready: " + why
	}
	return ""
}

func (e *evacuation) request(p state.Pod) state.Request {
	r := state.Request{To: e.options.To, Ready: e.measurer.ForArrivals(e.ready), Measured: e.measured, Exclude: map[string]string{}}
	if e.back {
		r.To, r.Open = p.DrainedFrom, p.DrainedFrom
		return r
	}
	for _, n := range e.view().NodesAt(e.site) {
		r.Exclude[n.Name] = "its site is being drained"
	}
	return r
}

// prepare measures what has to move, and chooses the targets.
func (e *evacuation) prepare(ctx context.Context) {
	limit := min(surveyTimeout, cmp.Or(e.deadline()/10, surveyTimeout))
	e.plan = sitePlan{view: e.view(), request: e.request, parallel: min(maxParallel, cmp.Or(e.options.Parallel, maxParallel))}
	e.plan.place(e.measureItems(ctx, limit))
	if e.options.DryRun || e.deadline() > 0 { // otherwise a better forecast is not worth the delay
		e.measureLinks(ctx, limit)
	}
}

func (e *evacuation) measureItems(ctx context.Context, limit time.Duration) (items []*item) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	pods, blocked := e.pods()
	for _, p := range blocked {
		pods = append(pods, p.Pod)
	}
	var all errgroup.Group
	all.SetLimit(maxInspections)
	for _, p := range pods {
		it := &item{Pod: p, why: e.unreachable(p), bytes: cmp.Or(e.measured.Use[p.Name].State, p.Needs.Memory, assumedSize)}
		if items = append(items, it); it.why != "" {
			continue
		}
		all.Go(func() error {
			if info := inspect(ctx, e.cold, p); info.Idle {
				it.idle, it.bytes = true, info.Bytes
			}
			return nil
		})
	}
	_ = all.Wait() // none fails
	return items
}

// measureLinks learns the rate of each link that no move has measured, from the dry run of one move.
func (e *evacuation) measureLinks(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var all sync.WaitGroup
	for _, l := range e.plan.links {
		i := slices.IndexFunc(e.plan.jobs, func(j *job) bool { return j.link == l && !j.items[0].idle })
		if l.rate > 0 || i < 0 {
			continue
		}
		all.Go(func() {
			it := e.plan.jobs[i].items[0]
			if found, err := e.dryRun(ctx, it.Pod, it.target); err == nil && found.Forecast != nil {
				l.observe(found.Forecast.LinkRate)
			}
		})
	}
	all.Wait()
}

func (e *evacuation) inGroup(p state.Pod) bool {
	j := e.plan.jobOf(p.UID)
	return j != nil && len(j.items) > 1
}

func (e *evacuation) dryRun(ctx context.Context, p state.Pod, target string) (api.Preflight, error) {
	var o api.MoveOptions
	if e.inGroup(p) {
		o.Group = "planned" // its node must not judge the placement of one member
	}
	return e.dispatch.DryRun(ctx, p, target, o)
}

// drain returns a drain that follows the plan. Groups move until moving ends.
func (e *evacuation) drain(moving context.Context, progress api.DrainProgress) *drain {
	d := &drain{progress: progress, pods: e.pods, next: e.plan.next, choose: e.choose}
	groups := map[*job]func() (api.GroupReport, error){}
	for _, j := range e.plan.jobs {
		groups[j] = sync.OnceValues(func() (api.GroupReport, error) { return e.moveGroup(moving, d, j) })
	}
	d.move = func(ctx context.Context, p state.Pod, target string, progress api.Progress) (api.Report, bool, error) {
		if e.inGroup(p) {
			report, err := groups[e.plan.jobOf(p.UID)]()
			moved, err := group.Result(report, p.Name, err)
			return moved, false, err
		}
		report, err := e.dispatch.Move(ctx, p, target, api.MoveOptions{}, progress)
		return report, err != nil && !e.back && targetFailed(e.view(), p, target, e.measurer.ForArrivals(e.ready), err), err
	}
	if !e.back { // the targets of an undrain are still cordoned in its dry run
		d.check = func(ctx context.Context, p state.Pod, target string) (api.Warnings, bool, error) {
			found, err := e.dryRun(ctx, p, target)
			return verdict(p, target, found, err)
		}
	}
	d.includeCold(e.cold)
	return d
}

// choose keeps to the plan while the planned target still fits.
func (e *evacuation) choose(p state.Pod, planned, refused map[string]string) (string, *api.Error) {
	it, r := cmp.Or(e.plan.byUID[p.UID], &item{}), e.request(p)
	if why := e.unreachable(p); why != "" && e.options.DryRun {
		return "", api.Errorf(api.Unavailable, "", "%s", why).WithCure("see drover node ls")
	}
	if e.inGroup(p) {
		if why, ok := refused[it.target]; ok {
			return "", api.Errorf(api.FailedPrecondition, "", "%s refuses it, so its group stays: %s", it.target, why)
		}
		return it.target, nil
	}
	r.Planned, r.Fresh = planned, it.idle
	if e.options.DryRun { // it does not check the pods in the plan's order
		r.Planned = maps.Clone(e.plan.targets)
		maps.Copy(r.Planned, planned)
	}
	maps.Copy(r.Exclude, refused)
	preferred := r
	preferred.To = cmp.Or(it.target, r.To)
	if target, unfit := chooseIn(e.view(), p, preferred); unfit == nil {
		return target, nil
	}
	return chooseIn(e.view(), p, r)
}

func (e *evacuation) moveGroup(ctx context.Context, d *drain, j *job) (api.GroupReport, error) {
	members, targets := make([]group.Member, len(j.items)), map[string]string{}
	for i, it := range j.items {
		members[i], targets[it.UID] = group.Member{Pod: it.Pod, Target: it.target}, it.target
	}
	if err := e.plan.checkGroup(e.view(), j.items, targets); err != nil {
		return api.GroupReport{}, err
	}
	return e.groups.Move(ctx, members, api.MoveOptions{}, func(pod string) api.Progress { return podProgress{d, pod} })
}
