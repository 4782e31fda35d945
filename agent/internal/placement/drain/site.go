package drain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// inventoryLife is how long a drain uses one list of the kubelets' pods.
const inventoryLife = 2 * time.Second

// siteKey names a site among the runs. No node's name has a space.
func siteKey(site string) string { return "site " + site }

// DrainSite cordons a site's nodes, and moves their pods and volumes to other sites.
func (dr *Drainer) DrainSite(ctx context.Context, site string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	what := "draining site " + site
	r, forecast, err := dr.evacuate(ctx, what, &evacuation{site: site, options: o}, progress)
	if err != nil {
		return r, err
	}
	err = drainError(what, r, "drover site drain "+site, undrainHint("site", site, o))
	if o.DryRun {
		return r, cmp.Or(err, lateError(what, forecast))
	}
	event := drainEvent(err)
	event.Reason, event.Message = "Site"+event.Reason, "site "+site+": "+event.Message
	dr.Events.Emit(event)
	return r, err
}

// UndrainSite uncordons a site's nodes. With o.Return, it also moves back the pods that drains moved away.
func (dr *Drainer) UndrainSite(ctx context.Context, site string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	what := "undraining site " + site
	r, _, err := dr.evacuate(ctx, what, &evacuation{site: site, options: o, back: true}, progress)
	return r, cmp.Or(err, drainError(what, r, "drover site undrain "+site+" --return", "the site is uncordoned"))
}

// CancelSiteDrain cancels the drain or undrain that this agent coordinates, and waits for it to end.
func (dr *Drainer) CancelSiteDrain(ctx context.Context, site string) error {
	if err := checkSite(dr.Quorum.View(), "cancelling a drain", site, ""); err != nil {
		return err
	}
	return dr.CancelDrain(ctx, siteKey(site))
}

// checkSite returns why a site can't be drained to a node or site.
func checkSite(v state.View, what, site, to string) error {
	target, isNode := v.Node(to)
	switch level := v.Require(state.LevelPlacement, "draining a site"); {
	case len(v.NodesAt(site)) == 0:
		return api.Errorf(api.NotFound, "", "there is no site %.64q", site).WithCure("drover node ls shows the sites")
	case !level.OK:
		return api.Errorf(api.FailedPrecondition, what, "%s", level.Reason).WithCure(level.Cure)
	case to != "" && !isNode && len(v.NodesAt(to)) == 0:
		return api.Errorf(api.NotFound, what, "there is no node or site %.64q", to).WithCure("see drover node ls")
	case cmp.Or(target.Site, to) == site:
		return api.Errorf(api.InvalidArgument, what, "the target %s is in that site", to).WithCure("name another site with --to, or leave it out")
	}
	return nil
}

// evacuate completes e, and runs it. An error means that no move has started.
func (dr *Drainer) evacuate(ctx context.Context, what string, e *evacuation, progress api.DrainProgress) (r api.DrainReport, _ *droverv1.DrainForecast, _ error) {
	began := time.Now()
	v, err := dr.Reader.View(ctx, what)
	if err != nil {
		return r, nil, err
	}
	if err := checkSite(v, what, e.site, e.options.To); err != nil {
		return r, nil, err
	}
	timeout := e.deadline()
	if e.options.DryRun {
		timeout = 0
	}
	run, moving, end, err := dr.runsOf(siteKey(e.site)).begin(ctx, what, timeout)
	if err != nil {
		return r, nil, err
	}
	defer end()
	cordonErr := dr.cordonSite(context.WithoutCancel(run), v, e)
	if cordonErr != nil && !dr.siteIs(e.site, !e.back) {
		return r, nil, cordonErr
	}
	if e.view, err = dr.siteView(run, v.NodesAt(e.site)); err != nil {
		return r, nil, err
	}
	e.measurer = dr.Measurer
	e.ready, e.busy, e.measured = func(node string) string { return dr.Readiness()(node) }, dr.Owner.Busy, dr.Measurer.Fresh(run)
	e.dispatch, e.cold, e.groups = dr.Dispatch, dr.Cold, &group.Coordinator{Dispatch: dr.Dispatch, Proposer: dr.Proposer}
	e.prepare(run)
	forecast := e.plan.forecast(time.Since(began), e.deadline())
	if !e.back {
		forecast.Warnings = quorumWarnings(v, e.site)
	}
	if p, ok := progress.(api.ForecastProgress); ok {
		p.Forecast(forecast)
	}
	r = dr.execute(run, moving, e.drain(moving, progress), e.site, e.options)
	if !e.back {
		dr.finishSite(run, e, &r, progress)
	}
	if r.Cordoned = dr.siteIs(e.site, true); cordonErr != nil { // a Node object could not be changed, which must not hold up the others
		r.Stopped = cmp.Or(r.Stopped, cordonErr.Error())
	}
	return r, forecast, nil
}

// cordonTimeout allows for a commit, and for trying several agents of a Kubernetes cluster.
const cordonTimeout = time.Minute

func (dr *Drainer) cordonSite(ctx context.Context, v state.View, e *evacuation) error {
	if e.options.DryRun {
		return nil
	}
	var nodes []string
	for _, n := range v.NodesAt(e.site) {
		nodes = append(nodes, n.Name)
	}
	return task.TellAll(ctx, nodes, task.Bounds{Timeout: cordonTimeout, AtOnce: maxParallel}, func(ctx context.Context, node string) error {
		return dr.Dispatch.Cordon(ctx, node, !e.back)
	}).FirstErr()
}

// siteIs reports whether all nodes of a site are cordoned, or all uncordoned.
func (dr *Drainer) siteIs(site string, cordoned bool) bool {
	return !slices.ContainsFunc(dr.Quorum.View().NodesAt(site), func(n state.Node) bool { return n.Cordoned != cordoned })
}

// siteView returns a function for the current state. For Kubernetes nodes that includes pods which only their kubelets know.
func (dr *Drainer) siteView(ctx context.Context, nodes []state.Node) (func() state.View, error) {
	if !slices.ContainsFunc(nodes, func(n state.Node) bool { return n.Kubernetes != nil }) {
		return dr.Quorum.View, nil
	}
	var mu sync.Mutex
	last, err := dr.Dispatch.View(ctx)
	read := time.Now()
	return func() state.View {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(read) > inventoryLife {
			if v, err := dr.Dispatch.View(ctx); err == nil && ctx.Err() == nil {
				last = v
			}
			read = time.Now()
		}
		return last
	}, err
}

// finishSite waits for the connections that the pods have left on the site's hosts, and checks that it is still cordoned.
func (dr *Drainer) finishSite(ctx context.Context, e *evacuation, r *api.DrainReport, progress api.DrainProgress) {
	uncordoned := func() bool { return !e.options.DryRun && !dr.siteIs(e.site, true) }
	for _, n := range e.view().NodesAt(e.site) {
		if why := e.view().Unlisted(n.Name); why != "" {
			r.Stopped = cmp.Or(r.Stopped, n.Name+" has not listed its pods: "+why)
		}
		if n.Kubernetes == nil && e.ready(n.Name) == "" {
			dr.awaitConnections(ctx, n.Name, r, e.options.DryRun, uncordoned, progress)
		}
	}
	if uncordoned() {
		r.Stopped = "a node was uncordoned or has joined the site meanwhile"
	}
}

// quorumWarnings says if the mesh would not survive the loss of a site.
func quorumWarnings(v state.View, site string) []string {
	servers := func(nodes []state.Node) int {
		return len(slices.DeleteFunc(slices.Clone(nodes), func(n state.Node) bool { return !n.Server }))
	}
	if here, all := servers(v.NodesAt(site)), servers(v.Nodes()); here > 0 && 2*here >= all {
		return []string{fmt.Sprintf("%s has %d of the %d servers, so the mesh loses its quorum if the site goes down", site, here, all)}
	}
	return nil
}

// lateError names what is forecast to miss the deadline.
func lateError(what string, f *droverv1.DrainForecast) error {
	var late []string
	for _, m := range f.GetMoves() {
		if m.GetLate() {
			late = append(late, m.GetPod())
		}
	}
	if len(late) == 0 {
		return nil
	}
	return api.Errorf(api.FailedPrecondition, what, "forecast to miss the deadline: %s", strings.Join(late, ", ")).
		WithCure("allow more time, or choose a faster link with --to")
}
