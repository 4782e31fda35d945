//go:build root

package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// patience bounds every wait for the mesh: an unreachable peer is noticed after six seconds, and a busy machine takes many times as long.
const patience = 2 * time.Minute

// mesh is a lab with three sites, ams, fra and nyc, and a client of each agent.
type mesh struct {
	name     string
	*lab.Lab // nil before the first test that needs it
	clients  map[string]*api.Client
	// server is set in a strict mesh. It is a fourth site that all clients talk to, and the other three are plain nodes.
	server string
	lease  time.Duration // 0 for the default
	sites  int           // 0 for three
}

// newMesh returns a mesh that has no lab yet.
func newMesh(name string) *mesh {
	m := &mesh{name: name}
	if os.Getenv("DROVER_TEST_TRUST") == "strict" {
		m.server = lab.SiteNames(4)[3]
	}
	return m
}

// start starts the lab and gives every site the Redis, so that moves carry only the pod.
func (m *mesh) start(t *testing.T) {
	t.Helper()
	options := lab.Options{
		Name: m.name, Executable: executable, Conditions: normal, Hosts: apart(), Drills: true, PodCIDR6: podCIDR6, Lease: m.lease, Sites: m.sites,
	}
	if m.server != "" {
		options.Sites, options.Strict = 4, true
	}
	l, err := lab.Up(t.Context(), options, func(string) {})
	require.NoError(t, err)
	m.Lab = l
	m.connect(t)
	var loading errgroup.Group
	for site := range m.clients {
		loading.Go(func() error { return m.load(t.Context(), site, "redis", images["redis"]) })
	}
	require.NoError(t, loading.Wait())
}

// adminSite returns where a command for a site runs: there, or on the server of a strict mesh.
func (m *mesh) adminSite(site string) string { return cmp.Or(m.server, site) }

// connect makes the clients of the agents.
func (m *mesh) connect(t *testing.T) {
	t.Helper()
	m.clients = map[string]*api.Client{}
	for _, s := range m.Sites() {
		socket, err := m.Socket(m.adminSite(s.Name))
		require.NoError(t, err)
		m.clients[s.Name] = api.NewClient(socket)
	}
}

// end takes the lab down, if there is one.
func (m *mesh) end() error {
	for _, c := range m.clients {
		c.Close()
	}
	if m.Lab == nil {
		return nil
	}
	return m.Down(context.Background())
}

// keepLogs copies the agents' logs to where the lab's end doesn't reach them.
func (m *mesh) keepLogs() {
	if m.Lab == nil {
		return
	}
	dir := filepath.Join(os.TempDir(), "drover-host-logs", m.Name())
	if os.RemoveAll(dir) != nil || os.MkdirAll(dir, 0o700) != nil {
		return
	}
	for _, site := range m.Sites() {
		if text, err := os.ReadFile(m.AgentLog(site.Name)); err == nil {
			_ = os.WriteFile(filepath.Join(dir, site.Name+".log"), text, 0o600) // only a help
		}
	}
	println("test/host: the agents' logs are in " + dir)
}

// begin gives a test a mesh, whole, while others run on others. When the test ends its pods are removed, and whatever else it left
// anywhere fails it.
func begin(t *testing.T) *mesh {
	t.Helper()
	t.Parallel()
	return take(t)
}

// take is begin for a test that runs alone.
func take(t *testing.T) *mesh {
	t.Helper()
	m := <-meshes
	t.Cleanup(func() { meshes <- m })
	return m.use(t)
}

// beginFresh is begin on a mesh that no other test has used.
func beginFresh(t *testing.T, name string, lease time.Duration) *mesh {
	t.Helper()
	t.Parallel()
	m := newMesh(name)
	m.lease = lease
	t.Cleanup(func() {
		if t.Failed() {
			m.keepLogs()
		}
		require.NoError(t, m.end())
	})
	return m.use(t)
}

func (m *mesh) use(t *testing.T) *mesh {
	t.Helper()
	if m.Lab == nil {
		m.start(t)
	}
	m.awaitWhole(t)
	before := m.footprints(t)
	t.Cleanup(func() {
		ctx := context.Background()
		m.heal(t)
		m.awaitWholeWithin(ctx, t)
		pods, err := m.clients["ams"].ListPods(ctx, false)
		require.NoError(t, err)
		for _, p := range pods {
			m.awaitSettled(t, p.Name)
			eventually(t, "removing "+p.Name, func() error { // a connection to a host that was lost may only end now
				err := m.clients["ams"].RemovePod(ctx, p.Name)
				if err != nil && api.AsError(err).Code == api.NotFound {
					return nil
				}
				return err
			})
		}
		m.removeCopies(t)
		m.requireFootprints(t, before)
	})
	return m
}

func (m *mesh) load(ctx context.Context, site, name, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	socket, err := m.Socket(site) // not through the server of a strict mesh, which would send it over the WAN
	if err != nil {
		return err
	}
	client := api.NewClient(socket)
	defer client.Close()
	_, err = client.LoadImage(ctx, api.LoadImage{Name: name, Node: site}, f)
	return err
}

// run starts a pod on a site.
func (m *mesh) run(t *testing.T, site string, manifest []byte) api.Pod {
	t.Helper()
	pod, err := m.clients[site].RunPod(t.Context(), manifest, site)
	require.NoError(t, err)
	return pod
}

// redis starts a Redis on a site, and a client outside that holds one connection to it, has filled it and counts.
func (m *mesh) redis(t *testing.T, site string, fill int64) (api.Pod, *workload.Counter) {
	t.Helper()
	pod := m.run(t, site, workload.Redis)
	counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(pod.Address, "6379"))
	require.NoError(t, err)
	require.NoError(t, counter.Fill(t.Context(), fill))
	counter.Start()
	m.requireCounting(t, counter)
	return pod, counter
}

// overIPv6 starts another client of a Redis, which counts over its IPv6 address.
func (m *mesh) overIPv6(t *testing.T, pod api.Pod) *workload.Counter {
	t.Helper()
	require.Len(t, pod.Addresses, 2)
	counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(pod.Addresses[1], "6379"))
	require.NoError(t, err)
	counter.Start()
	return counter
}

// requireCounting waits for more answers on the one connection.
func (m *mesh) requireCounting(t *testing.T, c *workload.Counter) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	require.NoError(t, c.Await(ctx, 5), "the client's connection")
}

// requireUnharmed stops a client and compares: its one connection was never reset, and nothing was lost or done twice.
func (m *mesh) requireUnharmed(t *testing.T, c *workload.Counter) workload.Count {
	t.Helper()
	m.requireCounting(t, c)
	count, err := c.Stop(t.Context())
	require.NoError(t, err)
	require.Positive(t, count.Acknowledged)
	require.Equal(t, workload.Count{Connections: 1, Acknowledged: count.Acknowledged}, count)
	return count
}

// migrate moves a pod, asking the agent of a site, and calls each hook when its event has come.
func (m *mesh) migrate(ctx context.Context, t *testing.T, via, pod, to string, hooks ...*hook) (api.Report, error) {
	t.Helper()
	return m.clients[via].Migrate(ctx, pod, to, api.MoveOptions{}, &watcher{t: t, hooks: hooks})
}

// hook does something once, when a step of a move reaches a state.
type hook struct {
	step  string
	state api.StepState
	do    func()
	done  bool
}

func on(step string, state api.StepState, do func()) *hook {
	return &hook{step: step, state: state, do: do}
}

// watcher is a Progress that logs and strikes.
type watcher struct {
	t     *testing.T
	hooks []*hook
}

func (w *watcher) Started(api.Move) {}

func (w *watcher) Event(e api.Event) {
	if e.State == api.StepFailed || e.State == api.StepUndone {
		w.t.Logf("step %s on %s %s: %s", e.Step, e.Node, e.State, e.Note)
	}
	for _, h := range w.hooks {
		if h.step == e.Step && h.state == e.State && !h.done {
			h.done = true
			h.do()
		}
	}
}

// kill ends agents as a crash would. Their supervisor starts them again after a second.
func (m *mesh) kill(t *testing.T, sites ...string) {
	t.Helper()
	for _, site := range sites {
		require.NoError(t, m.SignalAgent(context.Background(), site, unix.SIGKILL))
	}
}

// heal undoes all that tests do to links, and thaws and starts agents.
func (m *mesh) heal(t *testing.T) {
	t.Helper()
	m.healLinks(t)
	for _, s := range m.Sites() {
		require.NoError(t, m.KeepAgent(context.Background(), s.Name, true))
	}
}

// healLinks undoes all that tests do to links.
func (m *mesh) healLinks(t *testing.T) {
	t.Helper()
	ctx := context.Background()
	links, err := m.WAN().Links(ctx)
	require.NoError(t, err)
	c, cut, loss := normal, false, 0.0
	for _, l := range links {
		require.NoError(t, m.WAN().SetOneWay(ctx, l.From, l.To, wan.Change{Delay: &c.Delay, Rate: &c.Rate, Loss: &loss, MTU: &c.MTU, Cut: &cut}))
	}
}

// slow gives the way between two sites a rate, so that there is time to strike.
func (m *mesh) slow(t *testing.T, from, to string, rate wan.Rate) {
	t.Helper()
	require.NoError(t, m.WAN().SetOneWay(t.Context(), from, to, wan.Change{Rate: &rate}))
}

// awaitWhole waits until every agent knows a leader and sees all others alive.
func (m *mesh) awaitWhole(t *testing.T) {
	t.Helper()
	m.awaitWholeWithin(t.Context(), t)
}

func (m *mesh) awaitWholeWithin(ctx context.Context, t *testing.T) {
	t.Helper()
	eventually(t, "the mesh is whole", func() error {
		for site, c := range m.clients {
			attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
			s, err := c.GetStatus(attempt)
			cancel()
			if err != nil {
				return err
			}
			if s.Leader == "" || s.NodesAlive != len(m.clients) {
				return errors.New(site + " sees leader " + s.Leader + ": " + strings.Join(s.Problems, "; "))
			}
		}
		return nil
	})
}

// awaitSettled waits until no move of the pod is open, its owner runs it, and no other site has a process of it or
// anything left of a move.
func (m *mesh) awaitSettled(t *testing.T, name string) (pod api.Pod) {
	t.Helper()
	eventually(t, name+" serves on one site", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		for _, c := range m.clients { // all of them agree
			p, err := c.GetPod(ctx, name)
			if err != nil {
				return err
			}
			if p.Phase != api.PodRunning && p.Phase != api.PodSleeping || p.Migration != "" || pod.Node != "" && p.Node != pod.Node {
				pod = api.Pod{}
				return errors.New(p.Node + " says: " + string(p.Phase) + ", " + p.Reason + " " + p.Migration)
			}
			pod = p
		}
		want := []string{pod.Node}
		if pod.Phase == api.PodSleeping {
			want = nil
		}
		if sites := m.copies(t, pod.UID); !slices.Equal(sites, want) {
			return errors.New("owner " + pod.Node + ", processes on " + strings.Join(sites, " and "))
		}
		for _, s := range m.Sites() {
			if m.clients[s.Name] == nil { // not a node
				continue
			}
			for _, dir := range []string{"/var/lib/drover/moves", "/run/drover/moves"} {
				path, err := m.Path(s.Name, dir)
				if err != nil {
					return err
				}
				left, err := os.ReadDir(path)
				if err != nil {
					return err
				}
				if len(left) > 0 {
					return errors.New(s.Name + " has " + dir + "/" + left[0].Name())
				}
			}
		}
		return nil
	})
	return pod
}

// copies returns the sites where processes of a pod exist, frozen or not.
func (m *mesh) copies(t *testing.T, uid string) (sites []string) {
	t.Helper()
	for _, s := range m.Sites() {
		if len(m.processes(t, s.Name, uid, "*")) > 0 {
			sites = append(sites, s.Name)
		}
	}
	return sites
}

// processes are the ids, as this machine counts, of those in the containers of a pod whose names match a pattern.
func (m *mesh) processes(t *testing.T, site, uid, containers string) (pids []string) {
	t.Helper()
	for _, hierarchy := range []string{"/sys/fs/cgroup/*", "/sys/fs/cgroup"} {
		lists, err := filepath.Glob(filepath.Join(hierarchy, "drover-lab-"+m.Name(), site, "*", uid, containers, "cgroup.procs"))
		require.NoError(t, err)
		for _, list := range lists {
			text, _ := os.ReadFile(list) // it may have been removed just now
			pids = append(pids, strings.Fields(string(text))...)
		}
	}
	slices.Sort(pids)
	return slices.Compact(pids)
}

// eventually waits for something that other processes do, and tells why it has not come.
func eventually(t *testing.T, what string, ok func() error) {
	t.Helper()
	var last error
	done := func() bool { last = ok(); return last == nil }
	if !waitFor(done) {
		require.NoError(t, last, what)
	}
}

func waitFor(done func() bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !done() {
		select {
		case <-ctx.Done():
			return false
		case <-tick.C:
		}
	}
	return true
}

// drover runs the command as a user at a site would, and returns what it wrote and its exit code.
func (m *mesh) drover(t *testing.T, site string, args ...string) (stdout, stderr string, exit int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := m.Exec(ctx, site, append([]string{"drover"}, args...)...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	var failed *exec.ExitError
	if err != nil && !errors.As(err, &failed) {
		require.NoError(t, err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// inSite runs a shell script in a site and returns what it wrote.
func (m *mesh) inSite(t *testing.T, site, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), patience)
	defer cancel()
	cmd := m.Exec(ctx, site, "/bin/sh", "-ec", script)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	require.NoError(t, err, "in %s: %s: %s", site, script, errs.String())
	return strings.TrimSpace(string(out))
}
