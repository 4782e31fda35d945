// Package cutover measures what the clients of a pod notice of the moment in which it moves: packets, connections and the
// longest wait for an answer. It makes a lab of its own, with clients at every site and outside the mesh.
package cutover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/bench/internal/benchlab"
	"github.com/drover-mesh/drover/test/bench/migration"
	"github.com/drover-mesh/drover/test/bird"
	"github.com/drover-mesh/drover/test/demo"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// Options say what is measured.
type Options struct {
	Name       string // of the lab
	Moves      int
	TCP        int            // connections, of all clients together
	UDP        int            // datagrams a second, of all clients together
	Conditions wan.Conditions // of every link
	Backend    state.Backend  // of the overlay
	Via        Via            // a path that half of the clients take; empty: all use the direct one
	Undo       bool           // the same again, with each move cancelled while the pod is frozen
	NoHold     bool           // the same again, with packets dropped instead of held
	Unattended time.Duration  // for how long no agent runs at the end; 0: they always do
}

// Screen shows how a benchmark goes on.
type Screen interface {
	Say(line string)    // stays
	Status(line string) // is written over by the next one
	Moved(n int, m Move)
}

// settle is how long clients go on before a move and after it.
const settle = time.Second

// bench is a benchmark under way.
type bench struct {
	Options
	Screen
	lab     *lab.Lab
	sites   []string // the pod moves between the first two
	api     *api.Client
	pod     api.Pod
	clients *clients
	direct  *clients // with Via: the other half
	routes  *routes
	router  *bird.Router // with ViaBGP
}

// Run makes a lab, measures, and takes the lab down, however it went. The error says what went wrong; the result has what
// was found up to then.
func Run(ctx context.Context, o Options, s Screen) (r Result, err error) {
	r = Result{Via: o.Via, Backend: o.Backend, TCP: o.TCP, UDP: o.UDP, RateBit: int64(o.Conditions.Rate), RTTms: api.Milliseconds(2 * o.Conditions.Delay), Machine: migration.ThisMachine()}
	if err := benchlab.CheckName(o.Name); err != nil {
		return r, err
	}
	b := &bench{Options: o, Screen: s}
	if b.lab, err = lab.Up(ctx, lab.Options{Name: o.Name, Sites: 3, Conditions: o.Conditions, Overlay: o.Backend, BGP: o.Via == ViaBGP}, s.Status); err != nil {
		return r, err
	}
	defer func() {
		s.Status("taking the lab down")
		err = errors.Join(err, b.lab.Down(context.WithoutCancel(ctx)))
	}()
	for _, site := range b.lab.Sites() {
		b.sites = append(b.sites, site.Name)
	}
	if err := b.open(ctx); err != nil {
		return r, errors.Join(err, b.close())
	}
	err = b.measure(ctx, &r)
	return r, errors.Join(err, b.close())
}

// open runs the pod, and clients that use it: in a pod at each site, and at the host outside.
func (b *bench) open(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "drover-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	image, err := workload.EchoImage(ctx, dir)
	if err != nil {
		return err
	}
	places := []place{{name: lab.ClientSite, inside: func(f func() error) error { return b.lab.InNetwork(lab.ClientSite, f) }}}
	for i, site := range b.sites {
		b.Status("starting the pods of " + site)
		socket, err := b.lab.Socket(site)
		if err != nil {
			return err
		}
		client := api.NewClient(socket)
		neighbour, err := demo.Deploy(ctx, client, "echo", image, workload.Echo("beside-"+site))
		if err == nil && i == 0 {
			b.api = client
			b.pod, err = client.RunPod(ctx, workload.Echo("moving"), site)
		} else {
			client.Close()
		}
		if err != nil {
			return err
		}
		places = append(places, podPlace(b.lab, site, neighbour))
	}
	if b.routes, err = watchRoutes(b.lab, b.pod.Address); err != nil {
		return err
	}
	via, direct, err := b.paths(ctx, places)
	if err != nil {
		return err
	}
	if b.Via == "" {
		b.clients, err = openClients(ctx, direct, b.TCP, b.UDP)
		return err
	}
	if b.direct, err = openClients(ctx, direct, b.TCP/2, b.UDP/2); err != nil {
		return err
	}
	b.clients, err = openClients(ctx, via, b.TCP-b.TCP/2, b.UDP-b.UDP/2)
	return err
}

func (b *bench) close() error {
	err := b.stopRouter()
	if b.clients != nil {
		err = errors.Join(err, b.clients.close())
	}
	if b.direct != nil {
		err = errors.Join(err, b.direct.close())
	}
	if b.routes != nil {
		b.routes.close()
	}
	if b.api != nil {
		b.api.Close()
	}
	return err
}

func (b *bench) measure(ctx context.Context, r *Result) (err error) {
	if r.Series, err = b.series(ctx, plain); err != nil {
		return err
	}
	for _, also := range []struct {
		wanted bool
		how    way
		say    string
		into   **Series
	}{
		{b.Undo, undone, "the same, with each move cancelled while the pod is frozen:", &r.Undone},
		{b.NoHold, dropping, "the same, with packets dropped while the pod is frozen:", &r.NoHold},
		{b.Via == ViaBGP, lateRoutes, "the same, with routes announced only after the cut-over:", &r.LateRoutes},
	} {
		if !also.wanted {
			continue
		}
		b.Say(also.say)
		s, err := b.series(ctx, also.how)
		*also.into = &s
		if err != nil {
			return err
		}
	}
	if b.Unattended > 0 {
		left, err := b.unattended(ctx)
		r.Unattended = &left
		return err
	}
	return nil
}

// way is how a series of moves goes.
type way int

const (
	plain      way = iota
	undone         // each is cancelled while the pod is frozen
	dropping       // packets are dropped instead of held
	lateRoutes     // the router gets no route to the target in advance
)

// series moves the pod to and fro.
func (b *bench) series(ctx context.Context, how way) (s Series, err error) {
	if how == lateRoutes {
		if err := b.startRouter(ctx, true); err != nil {
			return s, err
		}
	}
	before, directBefore, err := b.total(ctx)
	if err != nil {
		return s, err
	}
	var all, direct []Move
	for n := range b.Moves {
		m, err := b.move(ctx, n, how)
		if err != nil {
			return newSeries(all), fmt.Errorf("move %d of %d: %w", n+1, b.Moves, err)
		}
		all = append(all, m)
		if m.direct != nil {
			direct = append(direct, *m.direct)
		}
		b.Moved(n+1, m)
	}
	s = newSeries(all)
	after, directAfter, err := b.total(ctx)
	s.add(before, after)
	if b.direct != nil {
		s.Direct = new(newSeries(direct))
		s.Direct.add(directBefore, directAfter)
	}
	return s, err
}

// total counts, once no answer is outstanding any more that may still come.
func (b *bench) total(ctx context.Context) (t, direct totals, err error) {
	if t, err = b.clients.total(ctx); err != nil {
		return t, direct, err
	}
	if b.direct != nil {
		if direct, err = b.direct.total(ctx); err != nil {
			return t, direct, err
		}
	}
	if t.overflow, err = discarded(); err != nil {
		return t, direct, err
	}
	links, err := b.lab.WAN().Links(ctx)
	for _, link := range links {
		t.linkDrops += int64(link.Counters.Overflow.Packets)
	}
	direct.overflow, direct.linkDrops = t.overflow, t.linkDrops // the paths share the queues
	return t, direct, err
}

// move moves the pod once, from where it is to the other of two sites.
func (b *bench) move(ctx context.Context, n int, how way) (m Move, err error) {
	p, err := b.api.GetPod(ctx, b.pod.Name)
	if err != nil {
		return m, err
	}
	m.From, m.To = p.Node, b.sites[0]
	if m.From == m.To {
		m.To = b.sites[1]
	}
	shown := &moving{Screen: b.Screen, what: fmt.Sprintf("move %d of %d: %s -> %s", n+1, b.Moves, m.From, m.To), at: map[string]func() error{}}
	shown.Status(shown.what)
	b.clients.begin()
	if b.direct != nil {
		b.direct.begin()
	}
	if err := task.Pause(ctx, settle); err != nil {
		return m, err
	}
	switch how {
	case dropping:
		shown.at["precopy"] = func() error { return dropHeld(b.lab, m.To, b.pod.UID) }
	case undone:
		shown.at["final"] = func() error { return b.cancel(ctx) }
	}
	begun := time.Now()
	report, err := b.api.Migrate(ctx, b.pod.Name, m.To, api.MoveOptions{}, shown)
	at := m.To
	if failed := api.AsError(err); how == undone && failed != nil && failed.Code == api.Aborted {
		at, m.Undone, err = m.From, true, nil
	}
	if err = errors.Join(err, shown.wait()); err != nil {
		return m, err
	}
	m.TotalMS = api.Milliseconds(time.Since(begun))
	if err := task.Pause(ctx, settle); err != nil {
		return m, err
	}
	direct := m
	released, err := b.clients.judge(&m)
	if err == nil && b.direct != nil {
		m.direct = &direct
		_, err = b.direct.judge(m.direct)
	}
	if err != nil {
		return m, err
	}
	if m.DowntimeMS = report.DowntimeMS; m.Undone {
		m.DowntimeMS = m.PauseMS
	}
	converged, err := b.routes.converged(ctx, at)
	m.ConvergedMS = api.Milliseconds(max(0, converged.Sub(released)))
	direct.DowntimeMS, direct.ConvergedMS = m.DowntimeMS, m.ConvergedMS
	if err == nil && b.Via == ViaBGP {
		var d time.Duration
		d, err = b.detour(ctx, released)
		m.detours = []float64{api.Milliseconds(d)}
	}
	return m, err
}

// cancel cancels the move, unless it is over already.
func (b *bench) cancel(ctx context.Context) error {
	_, err := b.api.CancelMigration(ctx, b.pod.Name)
	if failed := api.AsError(err); failed != nil && (failed.Code == api.NotFound || failed.Code == api.FailedPrecondition) {
		return nil
	}
	return err
}

// unattended lets the clients go on while no agent runs anywhere.
func (b *bench) unattended(ctx context.Context) (u Unattended, err error) {
	defer func() {
		for _, site := range b.sites {
			b.Status("starting the agent of " + site)
			err = errors.Join(err, b.lab.StartAgent(context.WithoutCancel(ctx), site))
		}
	}()
	for _, site := range b.sites {
		b.Status("stopping the agent of " + site)
		if err := b.lab.StopAgent(ctx, site); err != nil {
			return u, err
		}
	}
	before, err := b.clients.total(ctx)
	if err != nil {
		return u, err
	}
	b.Status(fmt.Sprintf("no agent runs for %v, and clients go on", b.Unattended))
	if err := task.Pause(ctx, b.Unattended); err != nil {
		return u, err
	}
	after, err := b.clients.total(ctx)
	u = Unattended{MS: api.Milliseconds(b.Unattended), Sent: after.sent - before.sent, Lost: after.lost - before.lost, Resets: after.resets - before.resets}
	return u, err
}

// moving shows a move in one line, and does something when one of its steps begins.
type moving struct {
	Screen
	what string
	at   map[string]func() error // by step
	jobs errgroup.Group
}

// Started implements [api.Progress].
func (m *moving) Started(api.Move) {}

// Event implements [api.Progress].
func (m *moving) Event(e api.Event) {
	if e.State != api.StepStarted {
		return
	}
	m.Status(m.what + ": " + e.Step)
	if do := m.at[e.Step]; do != nil {
		delete(m.at, e.Step)
		m.jobs.Go(do)
	}
}

// wait returns what went wrong of what was done.
func (m *moving) wait() error { return m.jobs.Wait() }
