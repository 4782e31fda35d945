package migrate

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// world simulates two hosts and the mesh's committed state in memory. Every call of a port goes through at, which
// injects the faults. All state that a call changes belongs to the world, so it outlives an agent.
type world struct {
	t *testing.T

	mu       sync.Mutex
	machine  *state.Machine
	watchers []chan struct{}
	hosts    map[string]*host
	calls    []string
	points   []string // drill points that moves have reached
	moves    int
	mode     Mode // of moves
	paged    int  // how many times memory was sent after a resume
	streams  []*milestones
	failover state.FailoverPolicy // of the pod
	fault    func(point string, when moment) error
}

// moment is when a fault is injected: before a call takes effect, or after.
type moment string

const (
	before moment = "before"
	after  moment = "after"
)

// host is the state of a host, whether or not its agent is alive.
type host struct {
	name                       string
	dir                        string
	running, frozen, restored  bool
	diverted, shut             bool
	prepared, images, gateOpen bool
	starts                     int // how many times the pod was resumed from images
	agent                      *agent
	plan                       Plan // from Prepare
	hangs                      bool // restores hang
	lease                      state.Lease
	watcher                    *agent // the agent that tracks the pod's memory
	throttled                  bool   // the pod is throttled
	dirty                      int    // pages that it writes in a round
	store                      bool
	pages                      uint64 // in it
	failed                     string // why the pod was stopped
	lends                      bool   // its frozen copy has memory that the target lacks
}

// watched reports whether an agent tracks the pod's memory. Tracking ends with that agent.
func (h *host) watched() bool { return h.watcher != nil && h.watcher.lifetime.Err() == nil }

// agent is one run of a host's agent.
type agent struct {
	world    *world
	host     *host
	lifetime context.Context
	stop     context.CancelFunc // cleanly
	killed   atomic.Bool
	arrivals *Arrivals
	refusals []Refusal       // returned for every move, as source and as target
	noPages  string          // why it can't take memory as pages
	profiles map[string]bool // of its pods; as a target, it keeps them only if this is not nil
	cgroups  bool            // it mounts cgroups in containers; set at only one end, it simulates mixed releases
	hurries  atomic.Bool     // its move no longer waits for the link
}

// kill stops the agent as SIGKILL does: nothing that it tries afterwards has an effect.
func (a *agent) kill() {
	a.killed.Store(true)
	a.stop()
}

var errFault = errors.New("injected fault")

func newWorld(t *testing.T) *world {
	w := emptyWorld(t)
	w.begin()
	return w
}

// begin starts the pod on ams.
func (w *world) begin() {
	r := w.machine.Apply(state.CreatePod{
		Name: "redis", UID: "u1", Manifest: []byte(`{}`), Node: "ams", Failover: w.failover,
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{"sha256:" + state.Digest(bytes.Repeat([]byte("a"), 64))}}},
	})
	require.True(w.t, r.OK, r.Reason)
	w.hosts["ams"].running = true
}

func emptyWorld(t *testing.T) *world {
	w := &world{t: t, mode: DefaultMode, machine: state.New(), hosts: map[string]*host{}, fault: func(string, moment) error { return nil }}
	for i, name := range []string{"ams", "fra"} {
		w.hosts[name] = &host{name: name, dir: memory(t)}
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 77, byte(i + 1), 1}), 7400)
		require.True(t, w.machine.Apply(state.RegisterNode{Node: state.Node{Name: name, Site: name, Addr: addr, Gossip: addr}}).OK)
	}
	require.True(t, w.machine.Apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}).OK)
	return w
}

// start starts a host's agent, which recovers what an earlier one left.
func (w *world) start(name string) *agent {
	h := w.hosts[name]
	a := &agent{world: w, host: h}
	a.lifetime, a.stop = context.WithCancel(context.Background())
	a.arrivals = NewArrivals(a.lifetime, a.config(), destination{a})
	require.NoError(w.t, a.arrivals.Recover())
	w.mu.Lock()
	h.agent = a // now reachable by others
	w.mu.Unlock()
	return a
}

func (a *agent) config() Config {
	return Config{Node: a.host.name, Journals: a.host.dir, Ledger: a, Leases: a, Log: slog.New(slog.DiscardHandler), Reach: a.world.reach}
}

func (a *agent) dead() bool { return a.killed.Load() }

// at runs effect as the call named point of this agent.
func (a *agent) at(point string, effect func() error) error {
	w := a.world
	point = a.host.name + " " + point
	w.mu.Lock()
	w.calls = append(w.calls, point)
	fault := w.fault
	w.mu.Unlock()
	if a.dead() {
		return errFault
	}
	if err := fault(point, before); err != nil {
		return err
	}
	if a.dead() {
		return errFault
	}
	w.mu.Lock()
	err := effect()
	w.check()
	w.mu.Unlock()
	if err != nil {
		return err
	}
	if err := fault(point, after); err != nil {
		return err
	}
	if a.dead() {
		return errFault
	}
	return nil
}

// check asserts the invariants. w.mu is held.
func (w *world) check() {
	running := 0
	for _, h := range w.hosts {
		if h.running && !h.frozen {
			running++
		}
	}
	if running > 1 {
		w.t.Errorf("two copies run")
	}
}

// The committed state.

func (a *agent) Propose(ctx context.Context, c state.Command) (r state.Result, err error) {
	err = a.at(fmt.Sprintf("propose %T", c), func() error {
		r = a.world.machine.Apply(c)
		a.world.ring()
		return nil
	})
	return r, errors.Join(err, ctx.Err())
}

// ring notifies the agents of a change. w.mu is held.
func (w *world) ring() {
	for _, ch := range w.watchers {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

func (a *agent) View() state.View {
	a.world.mu.Lock()
	defer a.world.mu.Unlock()
	return a.world.machine.View()
}

func (a *agent) Watch(context.Context) <-chan struct{} {
	a.world.mu.Lock()
	defer a.world.mu.Unlock()
	ch := make(chan struct{}, 1)
	a.world.watchers = append(a.world.watchers, ch)
	return ch
}

// The source.

type source struct{ *agent }

func (s source) Facts(context.Context, state.Pod) (Facts, error) {
	return Facts{Refusals: s.refusals, Cgroups: s.cgroups, Profiles: s.profiles}, s.at("facts", func() error { return nil })
}

func (s source) Layer(_ context.Context, _ state.Digest, w io.Writer) error {
	return s.at("layer", func() error { _, err := w.Write([]byte("layer")); return err })
}

func (s source) Upper(Plan) (Upper, error) {
	return upper(s), s.at("upper", func() error { return nil })
}

type upper struct{ *agent }

func (u upper) Known(r io.Reader) error {
	return errors.Join(u.at("known", func() error { return nil }), drained(r))
}

func (upper) Close() error { return nil }

func (u upper) PackLast(ctx context.Context, w io.Writer, dumped <-chan struct{}) error {
	select {
	case <-dumped:
		return u.Pack(ctx, w, nil)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (u upper) Pack(_ context.Context, w io.Writer, _ func() func()) error {
	return u.at("pack", func() error { _, err := w.Write([]byte("upper")); return err })
}

func (s source) Image(_ context.Context, i Image, w io.Writer) (File, error) {
	content, err := os.ReadFile(i.Path)
	if err == nil {
		_, err = w.Write(content)
	}
	return fileOf(i.Name, content), err
}

func fileOf(name string, content []byte) File {
	sum := sha256.Sum256(content)
	return File{Name: name, Size: int64(len(content)), Digest: state.Digest("sha256:" + hex.EncodeToString(sum[:]))}
}

func (s source) Cutover(context.Context, state.Pod, string) (Cutover, error) {
	return cutover(s), s.at("cutover", func() error { return nil })
}

type cutover struct{ *agent }

func (c cutover) FinishHandshakes(context.Context) error { return nil }
func (c cutover) Divert() error {
	return c.at("divert", func() error { c.host.diverted = true; return nil })
}
func (c cutover) Drain(context.Context) error { return c.at("drain", func() error { return nil }) }
func (c cutover) ShutEgress() error {
	return c.at("shut egress", func() error { c.host.shut = true; return nil })
}

func (s source) Dump(ctx context.Context, _ Plan) (Dump, error) {
	return &dump{agent: s.agent, lifetime: ctx, images: make(chan Image, 2)}, s.at("dump", func() error { return nil })
}

type dump struct {
	*agent
	lifetime context.Context // CRIU's
	images   chan Image
	once     sync.Once
}

func (d *dump) Run(_ context.Context, onLock, onDumped func() error) error {
	defer d.Cancel()
	if err := d.lifetime.Err(); err != nil {
		return err
	}
	if err := onLock(); err != nil {
		return err
	}
	if err := d.at("run dump", func() error {
		if !d.host.frozen {
			d.world.t.Errorf("the pod is dumped while it runs")
		}
		if d.host.watched() {
			d.world.t.Errorf("CRIU looks at memory that is watched")
		}
		d.host.images = true
		return nil
	}); err != nil {
		return err
	}
	for _, name := range []string{"core-1.img", "pages-1.img"} {
		path := filepath.Join(d.world.t.TempDir(), name)
		if err := os.WriteFile(path, []byte(name), 0o600); err != nil {
			return err
		}
		d.images <- Image{Name: "main/" + name, Path: path}
	}
	return onDumped()
}
func (d *dump) Images() <-chan Image { return d.images }
func (d *dump) Cancel() error        { d.once.Do(func() { close(d.images) }); return nil }

func (s source) Freeze(context.Context, state.Pod) error {
	return s.at("freeze", func() error { s.host.frozen = true; return nil })
}

func (s source) Thaw(context.Context, Plan) error {
	return s.at("thaw", func() error {
		s.host.frozen, s.host.shut, s.host.diverted, s.host.images = false, false, false, false
		s.host.throttled = false
		return nil
	})
}

func (s source) Revive(context.Context, Plan) error {
	return s.at("revive", func() error {
		s.host.frozen, s.host.shut, s.host.diverted, s.host.images = false, false, false, false
		return nil
	})
}

func (s source) Retire(context.Context, Plan) error {
	return s.at("retire", func() error {
		if s.host.running && !s.host.shut {
			s.world.t.Errorf("the frozen copy is destroyed with its egress open: its peers would get RST")
		}
		s.host.running, s.host.frozen, s.host.shut, s.host.diverted, s.host.images = false, false, false, false, false
		return nil
	})
}

// The target, as the source calls it: each call passes the fault points of the source, then those of the target.

type peer struct {
	*agent
	to *host
}

func (p peer) serve(point string, f func(a *Arrivals) error) error {
	return p.at("call "+point, func() error {
		to := p.to.agent
		p.world.mu.Unlock()
		defer p.world.mu.Lock()
		err := errFault
		if to.lifetime.Err() == nil { // a stopping agent serves no requests
			err = f(to.arrivals)
		}
		if to.lifetime.Err() != nil && !p.hurries.Load() {
			return p.outlast(to)
		}
		return err
	})
}

func (p peer) Preflight(ctx context.Context, plan Plan, f Facts) (o Offer, err error) {
	p.hurries.Store(plan.After == "")
	defer p.hurries.Store(false)
	ask := func() error {
		return p.serve("preflight", func(a *Arrivals) error { o, err = a.Preflight(ctx, plan.Source, plan, f); return err })
	}
	for err = ask(); errors.Is(err, ErrStopped) && p.lifetime.Err() == nil; err = ask() {
	}
	return o, err
}

func (p peer) Prepare(ctx context.Context, plan Plan) error {
	return p.serve("prepare", func(a *Arrivals) error { return a.Prepare(ctx, plan.Source, plan) })
}

func (p peer) Warm(context.Context) error { return p.at("warm", func() error { return nil }) }

func (p peer) SendLayer(ctx context.Context, plan Plan, d state.Digest, write func(io.Writer) error) error {
	var b bytes.Buffer
	if err := write(&b); err != nil {
		return err
	}
	return p.serve("layer", func(a *Arrivals) error { return a.Layer(ctx, plan.Source, plan.ID, d, io.NopCloser(&b)) })
}

func (p peer) Files(ctx context.Context, plan Plan, read func(io.Reader) error) error {
	var b bytes.Buffer
	err := p.serve("files", func(a *Arrivals) error {
		write, err := a.Files(ctx, plan.Source, plan.ID)
		if err != nil {
			return err
		}
		return write(&b)
	})
	if err != nil {
		return err
	}
	return read(&b)
}

func (p peer) SendUpper(ctx context.Context, plan Plan, after int, write func(io.Writer) error) (func() error, error) {
	var b bytes.Buffer
	if err := write(&b); err != nil {
		return nil, err
	}
	err := p.serve("upper", func(a *Arrivals) error { return a.Upper(ctx, plan.Source, plan.ID, after, io.NopCloser(&b)) })
	return func() error { return nil }, err
}

func (p peer) Ready(ctx context.Context, plan Plan) error {
	return p.serve("ready", func(a *Arrivals) error { return a.Ready(ctx, plan.Source, plan.ID) })
}

func (p peer) SendImages(_ context.Context, plan Plan) (ImageWriter, error) {
	return images{p, plan}, p.at("call images", func() error { return nil })
}

type images struct {
	peer
	plan Plan
}

func (i images) Send(ctx context.Context, name string, write func(io.Writer) (File, error)) (f File, err error) {
	var content bytes.Buffer
	if f, err = write(&content); err != nil {
		return f, err
	}
	return f, i.serve("image", func(a *Arrivals) error {
		return a.Image(ctx, i.plan.Source, i.plan.ID, name, io.NopCloser(&content))
	})
}
func (i images) Close() error { return nil }

func (p peer) Restore(ctx context.Context, plan Plan, m Manifest) (Milestones, error) {
	s := &milestones{ch: make(chan Milestone, 10), broken: make(chan struct{})}
	context.AfterFunc(ctx, func() { s.Close() })
	p.world.mu.Lock()
	p.world.streams = append(p.world.streams, s)
	p.world.mu.Unlock()
	return s, p.serve("restore", func(a *Arrivals) error {
		p.world.mu.Lock()
		to := p.to.agent
		p.world.mu.Unlock()
		go func() {
			if err := a.TakeOver(plan.Source, plan.ID, m, func(m Milestone) { s.ch <- m }); err != nil {
				s.ch <- Milestone{Name: Failed, Error: err.Error()}
			}
		}()
		context.AfterFunc(to.lifetime, func() { s.Close() })
		return nil
	})
}
func (p peer) Hurry(context.Context) error {
	return p.at("hurry", func() error { p.hurries.Store(true); return nil })
}
func (p peer) Away() time.Duration { return 0 }
func (p peer) RTT() time.Duration  { return 50 * time.Millisecond }
func (p peer) Sent() int64         { return 0 }

type milestones struct {
	ch     chan Milestone
	broken chan struct{}
	once   sync.Once
}

func (m *milestones) Next() (Milestone, error) {
	select {
	case x := <-m.ch:
		return x, nil
	case <-m.broken:
		return Milestone{}, errors.New("connection lost")
	}
}
func (m *milestones) Close() error { m.once.Do(func() { close(m.broken) }); return nil }

// The destination.

type destination struct{ *agent }

func (d destination) Check(context.Context, Plan, Facts) (o Offer, err error) {
	return Offer{Refusals: d.refusals, Cgroups: d.cgroups, Confines: d.profiles != nil, NoPages: d.noPages, Missing: []state.Digest{"sha256:1"}}, d.at("check", func() error { return nil })
}
func (d destination) Prepare(_ context.Context, p Plan) error {
	return d.at("prepare", func() error {
		d.host.plan, d.host.prepared = p, true
		return nil
	})
}
func (d destination) ImportLayer(_ context.Context, _ Plan, _ state.Digest, r io.Reader) error {
	return d.at("import layer", func() error { _, err := io.Copy(io.Discard, r); return err })
}
func (d destination) Files(context.Context, Plan) (func(io.Writer) error, error) {
	return func(w io.Writer) error { _, err := io.WriteString(w, "files"); return err }, d.at("describe files", func() error { return nil })
}
func (d destination) ApplyUpper(_ context.Context, _ Plan, r io.Reader) error {
	return errors.Join(d.at("apply upper", func() error { return nil }), drained(r))
}
func (d destination) Image(_ context.Context, _ Plan, name string, r io.Reader) (File, error) {
	content, err := io.ReadAll(r)
	return fileOf(name, content), errors.Join(err, d.at("receive image", func() error { d.host.images = true; return nil }))
}

func (d destination) Ready(context.Context, Plan) {}

func drained(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

func (d destination) Restore(context.Context, Plan) (Restore, error) {
	return restore(d), d.at("start restore", func() error {
		if d.host.running {
			d.world.t.Errorf("a pod that runs is restored again")
		}
		d.host.restored = true
		return nil
	})
}

type restore struct{ *agent }

func (r restore) Wait(ctx context.Context) error {
	if r.host.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return r.at("wait restore", func() error { return nil })
}
func (r restore) Resume(context.Context) error {
	return r.at("resume", func() error {
		if !r.host.restored {
			return errors.New("nothing is restored")
		}
		m, _ := r.world.machine.View().Pod("redis")
		if m.Node != r.host.name {
			r.world.t.Errorf("%s lets the pod run and %s owns it", r.host.name, m.Node)
		}
		r.host.restored, r.host.running = false, true
		r.host.starts++
		return nil
	})
}
func (d destination) Cancel(context.Context, Plan) error {
	return d.at("cancel", func() error {
		if d.host.running {
			return ErrRan
		}
		d.host.restored = false
		return nil
	})
}

func (d destination) Release(context.Context, Plan) error {
	return d.at("release", func() error { d.host.gateOpen = true; return nil })
}
func (d destination) Discard(context.Context, Plan) error {
	return d.at("discard", func() error {
		if d.host.running {
			d.world.t.Errorf("a pod that runs is discarded")
		}
		d.host.prepared, d.host.images, d.host.restored, d.host.store = false, false, false, false
		return nil
	})
}
func (d destination) Destroy(context.Context, Plan) error {
	return d.at("destroy", func() error {
		d.host.running, d.host.frozen, d.host.prepared, d.host.images, d.host.restored, d.host.store = false, false, false, false, false, false
		return nil
	})
}
func (d destination) Forget(context.Context, Plan) error {
	return d.at("forget", func() error { d.host.images, d.host.store = false, false; return nil })
}
