package drain

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/state"
)

// An item is a pod or a volume in a site's plan.
type item struct {
	state.Pod
	idle   bool
	bytes  int64
	target string
	job    *job   // nil if it has no target
	why    string // it has no target
}

// A sitePlan says where and in which order a site's pods and volumes go. Making one has no side effects.
type sitePlan struct {
	view state.View
	// request returns the scheduler's request for a pod, without the pod.
	request  func(state.Pod) state.Request
	parallel int

	items   []*item
	byUID   map[string]*item
	targets map[string]string // by UID
	jobs    []*job
	links   []*link
}

// place chooses the targets. The largest requests go first, because they are the hardest to fit. A pod that borrows volumes
// follows their holders.
func (s *sitePlan) place(items []*item) {
	s.items, s.byUID, s.targets = items, map[string]*item{}, map[string]string{}
	slices.SortStableFunc(items, func(a, b *item) int {
		return cmp.Or(len(a.Borrowed)-len(b.Borrowed), cmp.Compare(b.Needs.Memory, a.Needs.Memory), cmp.Compare(b.Needs.CPU, a.Needs.CPU))
	})
	for _, set := range s.tiedSets() {
		s.placeGroup(set)
	}
	for _, it := range items {
		if s.byUID[it.UID] = it; it.job != nil || it.why != "" {
			continue
		}
		r := s.request(it.Pod)
		r.Planned, r.Fresh = s.targets, it.idle
		var unfit *api.Error
		if it.target, unfit = chooseIn(s.view, it.Pod, r); unfit != nil {
			it.why = unfit.Why
			continue
		}
		s.add(it)
	}
}

func (s *sitePlan) siteOf(node string) string {
	n, _ := s.view.Node(node)
	return n.Site
}

// add makes one job of items that have targets.
func (s *sitePlan) add(items ...*item) {
	j := &job{items: items, link: s.linkOf(items[0])}
	for _, it := range items {
		it.job, s.targets[it.UID] = j, it.target
	}
	s.jobs = append(s.jobs, j)
}

// linkOf returns the link that an item crosses, with the highest rate that any two of its nodes have reached.
func (s *sitePlan) linkOf(it *item) *link {
	from, to := s.siteOf(it.Node), s.siteOf(it.target)
	i := slices.IndexFunc(s.links, func(l *link) bool { return l.from == from && l.to == to })
	if i < 0 {
		i, s.links = len(s.links), append(s.links, &link{from: from, to: to})
	}
	l, measured := s.links[i], s.request(it.Pod).Measured
	if measured.Rate != nil {
		if rate, known := measured.Rate(it.Node, it.target); known {
			l.observe(rate)
		}
	}
	if measured.RTT != nil {
		rtt, _ := measured.RTT(it.Node, it.target)
		l.rtt = max(l.rtt, rtt)
	}
	return l
}

// observe takes a rate that a node has reported, unless it is implausible.
func (l *link) observe(rate float64) {
	if rate >= 1e3 && rate <= 1e12 {
		l.rate = max(l.rate, rate)
	}
}

// tiedSets returns the sets of running pods that can only leave together, because of volumes, required affinity or latency bounds.
func (s *sitePlan) tiedSets() (sets [][]*item) {
	running := slices.DeleteFunc(slices.Clone(s.items), func(it *item) bool { return it.idle || it.why != "" })
	for _, it := range running {
		set := append(s.partners(it, running), it)
		if len(set) == 1 {
			continue
		}
		sets = slices.DeleteFunc(sets, func(other []*item) bool {
			rest := slices.DeleteFunc(slices.Clone(other), func(it *item) bool { return slices.Contains(set, it) })
			if len(rest) < len(other) {
				set = append(set, rest...)
			}
			return len(rest) < len(other)
		})
		sets = append(sets, set)
	}
	return sets
}

// partners returns the pods whose company removes a reason against a target, for a pod that fits nowhere alone.
func (s *sitePlan) partners(it *item, others []*item) (partners []*item) {
	r := s.request(it.Pod)
	r.Pod = &it.Pod
	d := state.Schedule(s.view, r)
	fits := slices.DeleteFunc(d.Nodes, func(f state.Fit) bool { return f.Site == s.siteOf(it.Node) })
	if d.Node != "" || len(fits) == 0 {
		return nil
	}
	closest := slices.MinFunc(fits, func(a, b state.Fit) int { return len(a.Reasons) - len(b.Reasons) })
	if it.Needs.Placement == nil && len(s.view.Sharers(it.Pod)) == 0 && len(s.view.PolicyViolations(it.Pod, closest.Node, r.Measured, nil)) == 0 {
		return nil
	}
	for _, other := range others {
		r.To, r.Planned = closest.Node, map[string]string{other.UID: closest.Node}
		if f := state.Schedule(s.view, r).Nodes[0]; other != it && (f.Fits || len(f.Reasons) < len(closest.Reasons)) {
			partners = append(partners, other)
		}
	}
	return partners
}

// placeGroup plans a set as one job, if it fits anywhere. Otherwise its pods are left to be placed one by one.
func (s *sitePlan) placeGroup(set []*item) {
	if len(set) > state.MaxGroup {
		return
	}
	r, planned := s.request(set[0].Pod), maps.Clone(s.targets)
	pods := make([]state.Pod, len(set))
	for i, it := range set {
		pods[i], planned[it.UID] = it.Pod, s.request(it.Pod).To
	}
	if slices.ContainsFunc(set, func(it *item) bool { return planned[it.UID] != r.To }) { // each returns to a node of its own
		if s.checkGroup(s.view, set, planned) == nil {
			s.addGroup(set, planned)
		}
		return
	}
	r.Planned = s.targets
	if members, err := group.Place(s.view, pods, r); err == nil {
		for _, m := range members {
			planned[m.Pod.UID] = m.Target
		}
		s.addGroup(set, planned)
	}
}

func (s *sitePlan) addGroup(set []*item, targets map[string]string) {
	for _, it := range set {
		it.target = targets[it.UID]
	}
	s.add(set...)
}

// checkGroup returns why a pod of the set does not fit its target once all have moved.
func (s *sitePlan) checkGroup(v state.View, set []*item, targets map[string]string) error {
	for _, it := range set {
		r := s.request(it.Pod)
		r.To, r.Planned = targets[it.UID], targets
		if _, unfit := chooseIn(v, it.Pod, r); unfit != nil {
			return api.Errorf(unfit.Code, "moving its group", "%s no longer fits on %s", it.Name, r.To).WithCure(unfit.Cure)
		}
	}
	return nil
}

// forecast orders the plan and describes it. Its times include elapsed. A deadline of 0 is none.
func (s *sitePlan) forecast(elapsed, deadline time.Duration) *droverv1.DrainForecast {
	left := math.Inf(1)
	if deadline > 0 {
		left = (deadline - elapsed).Seconds()
	}
	order(s.jobs, s.parallel, left)
	ms := func(seconds float64) float64 { return math.Round(1000 * (elapsed.Seconds() + seconds)) }
	f := &droverv1.DrainForecast{DeadlineMs: api.Milliseconds(deadline)}
	for _, j := range s.jobs {
		for _, it := range j.items {
			m := it.describe()
			m.StartMs, m.EndMs, m.Late = ms(j.start), ms(j.end), j.end > left
			if len(j.items) > 1 {
				m.Group = j.items[0].Name
			}
			f.Moves, f.Bytes, f.TotalMs = append(f.Moves, m), f.GetBytes()+it.bytes, max(f.GetTotalMs(), m.GetEndMs())
		}
	}
	for _, it := range s.items {
		if it.job == nil {
			f.Moves = append(f.Moves, it.describe())
		}
	}
	for _, l := range s.links {
		f.Links = append(f.Links, &droverv1.DrainLink{From: l.from, To: l.to, BytesPerSecond: l.speed(), Measured: l.rate > 0})
	}
	return f
}

func (it *item) describe() *droverv1.DrainMove {
	return &droverv1.DrainMove{Pod: it.Name, From: it.Node, To: it.target, Cold: it.idle, Bytes: it.bytes, Reason: it.why}
}

// jobOf returns nil for a pod that had no target, or that has arrived since the plan was made.
func (s *sitePlan) jobOf(uid string) *job {
	if it := s.byUID[uid]; it != nil {
		return it.job
	}
	return nil
}

// next returns the pods to start now, by the same rule as [simulate]. Pods without a job go last, one at a time: they may be able
// to follow those that have left.
func (s *sitePlan) next(free []state.Pod, moving map[string]bool) (start []state.Pod) {
	ready := map[*job][]state.Pod{}
	for _, p := range free {
		ready[s.jobOf(p.UID)] = append(ready[s.jobOf(p.UID)], p)
	}
	var running []*job
	for uid := range moving {
		if j := s.jobOf(uid); j != nil && !slices.Contains(running, j) {
			running = append(running, j)
		}
	}
	full := map[*link]bool{}
	for _, j := range s.jobs {
		if len(ready[j]) == 0 {
			continue
		}
		if full[j.link] = full[j.link] || !j.fits(running, s.parallel); !full[j.link] {
			start, running = append(start, ready[j]...), append(running, j)
		}
	}
	if len(start)+len(moving) == 0 {
		return ready[nil][:min(1, len(ready[nil]))]
	}
	return start
}
