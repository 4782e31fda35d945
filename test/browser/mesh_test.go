//go:build root && observability

package browser

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// hostile is text from users and pods that must stay text.
const hostile = `<img src=x onerror=alert(1)><b id=injected>`

// place is a site. Its distance from another, in these coordinates, is their round trip in milliseconds.
type place struct {
	name string
	x, y float64
}

var world = []place{
	{"amsterdam", 0, 0}, {"frankfurt", 8, 3}, {"new-york", -78, 10}, {"singapore", 160, 50}, {"sao-paulo", -110, 130}, {"oregon", -140, -20},
	{"mumbai", 110, 40}, {"sydney", 220, 130}, {"cape-town", 20, 150}, {"tokyo", 210, -20},
}

// mesh is a generated mesh. Every node runs the real API handler over a backend in memory.
type mesh struct {
	socket string // of the first node
	first  *agent
	app    application
	old    atomic.Bool // the first node lacks the services in newer
	stop   func()      // stops the first node
	start  func()
}

// agent is a backend with a history, whose pods change with every request.
type agent struct {
	*apitest.Backend
	api.History
	events []*droverv1.Event
	moves  []*droverv1.FinishedMove
	lists  atomic.Int64
}

func (a *agent) ListPods(ctx context.Context, local bool) ([]api.Pod, error) {
	pods, err := a.Backend.ListPods(ctx, local)
	if n := int(a.lists.Add(1)); local && len(pods) > 4 && n%5 == len(a.Node)%5 {
		pods[n%len(pods)].Phase = api.PodPending
	}
	return pods, err
}

func (a *agent) ListEvents(_ context.Context, req *droverv1.ListEventsRequest) (*droverv1.ListEventsResponse, error) {
	pod := req.GetFilter().GetPod()
	events := slices.DeleteFunc(slices.Clone(a.events), func(e *droverv1.Event) bool { return pod != "" && e.GetName() != pod })
	return &droverv1.ListEventsResponse{Events: events[max(0, len(events)-int(req.GetLimit())):]}, nil
}

func (a *agent) ListMoves(_ context.Context, req *droverv1.ListMovesRequest) (*droverv1.ListMovesResponse, error) {
	f := req.GetFilter()
	return &droverv1.ListMovesResponse{Moves: slices.DeleteFunc(slices.Clone(a.moves), func(m *droverv1.FinishedMove) bool {
		return f.GetMove() != "" && m.GetId() != f.GetMove() || f.GetPod() != "" && m.GetPod() != f.GetPod()
	})}, nil
}

// newMesh spreads nodes and pods over sites. The first pods are moving at their second attempt, and the next ones have moved.
func newMesh(t testing.TB, sites, nodeCount, podCount, moving int) *mesh {
	places, random := slices.Clone(world), rand.New(rand.NewPCG(1, 2))
	for i := len(places); i < sites; i++ {
		near := world[i%len(world)]
		places = append(places, place{fmt.Sprint("edge-", i), near.x + 25*random.NormFloat64(), near.y + 25*random.NormFloat64()})
	}
	var nodes []api.Node
	for i := range nodeCount {
		site := places[i%sites].name
		nodes = append(nodes, api.Node{
			Name: fmt.Sprintf("%s-%d", site, i/sites+1), Site: site, State: api.NodeAlive, Role: "plain", Version: "v1.0.0", Cordoned: i == 13,
			Address: fmt.Sprintf("10.77.%d.1:7400", i), Labels: map[string]string{"note": hostile}, Pods: podCount / nodeCount,
			Capacity: api.Resources{CPUMilli: 16_000, MemoryBytes: 64 << 30}, Requested: api.Resources{CPUMilli: random.Int64N(16_000), MemoryBytes: random.Int64N(64 << 30)},
		})
	}
	var pods []api.Pod
	for i := range podCount {
		app, node := []string{"redis", "game", "api", "queue", "db", "chat", "search"}[i%7], nodes[i%nodeCount]
		pods = append(pods, api.Pod{
			Name: fmt.Sprint(app, "-", i), UID: fmt.Sprint(i), Node: node.Name, Site: node.Site, Phase: api.PodRunning, Epoch: 1, Created: time.Now().Add(-5 * time.Hour),
			Address: fmt.Sprintf("10.88.%d.%d", i/250, i%250+2), Containers: []api.Container{{Name: app, Image: app + ":7", State: "Running", Ready: true}},
		})
		if i == 4 {
			pods[i].Phase, pods[i].Containers[0].State = api.PodSleeping, string(api.PodSleeping)
			pods[i].Sleep = &api.Sleep{AfterS: 300, Asleep: true, Since: time.Now().Add(-time.Hour), Bytes: 40 << 20, WokenBy: hostile, WokeAt: time.Now().Add(-2 * time.Hour)}
		}
		if i%331 == 6 {
			pods[i].Status, pods[i].Reason = "CrashLoopBackOff", hostile
			pods[i].Containers[0] = api.Container{
				Name: app, Image: app + ":7", State: "Exited", Restarts: 17, NextRestart: time.Now().Add(time.Minute),
				LastExit: api.ContainerExit{Reason: "OOMKilled", Code: 137, At: time.Now()},
			}
		}
	}

	m, dir := &mesh{}, t.TempDir()
	peers := api.PeerClient(func(ctx context.Context, node string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, node))
	})
	t.Cleanup(peers.CloseIdleConnections)
	var open []api.Migration
	for i := range moving {
		open = append(open, api.Migration{ID: "m-" + pods[i].Name + ".1", Pod: pods[i].Name, From: pods[i].Node, To: nodes[(i+2)%nodeCount].Name, Phase: api.MigrationReserved})
		pods[i].Phase, pods[i].Migration = api.PodMigrating, open[i].ID
	}
	for i, self := range nodes {
		a := &agent{Backend: &apitest.Backend{
			Node: self.Name, Nodes: slices.Clone(nodes), Pods: pods, Migrations: open, Status: api.Status{Node: self.Name, Site: self.Site, Migrations: open},
			OnFollow: func(ctx context.Context, id string, p api.Progress) (api.Report, error) {
				return endlessMove(ctx, open, id, p)
			},
			OnPreflight: func(pod, to string, _ api.MoveOptions) (api.Preflight, error) {
				return api.Preflight{Pod: pod, To: to, Refusals: []api.Refusal{{Node: self.Name, Reason: "it uses " + hostile, Cure: "close it"}}}, nil
			},
			OnLogs: longLog,
		}}
		for j := range nodes {
			p, q := places[i%sites], places[j%sites]
			a.Nodes[j].RTTms = 0.3 + math.Hypot(p.x-q.x, p.y-q.y)
		}
		handler, socket := api.NewHandler(a, api.HandlerConfig{Node: self.Name, Peers: peers, Log: slog.New(slog.DiscardHandler)}), filepath.Join(dir, self.Name)
		if i > 0 {
			serve(t, socket, handler)
			continue
		}
		for _, retry := range open {
			a.moves = append(a.moves, &droverv1.FinishedMove{Id: "m-" + retry.Pod, Pod: retry.Pod, From: retry.From, To: retry.To, Outcome: "failed", Reason: hostile})
		}
		for _, pod := range pods[moving:min(podCount, moving+20)] {
			a.addMove(pod, nodes[nodeCount-1].Name, 120+80*random.Float64())
		}
		m.socket, m.first, m.app.pods = socket, a, pods
		m.start = func() { m.stop = serve(t, socket, m.asOld(m.app.before(withTopology(handler)))) }
		m.start()
	}
	return m
}

var newer = regexp.MustCompile(`^/drover\.v1\.(Events|Sites|Objects|Usage)/`)

func (m *mesh) asOld(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.old.Load() && newer.MatchString(r.URL.Path) {
			http.NotFound(w, r)
			return
		}
		handler.ServeHTTP(w, r)
	})
}

func serve(t testing.TB, socket string, handler http.Handler) (stop func()) {
	ln, err := api.ListenUnix(socket)
	require.NoError(t, err)
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	var serving sync.WaitGroup
	serving.Go(func() { assert.ErrorIs(t, server.Serve(ln), http.ErrServerClosed) })
	stop = func() { server.Close(); serving.Wait() }
	t.Cleanup(stop)
	return stop
}

// longLog has more lines than a page keeps, and ends with a very long one and a coloured one.
func longLog(ctx context.Context, _ api.LogOptions, w api.LogWriter) error {
	text := strings.Repeat("GET /index.html 200\n", 20_000) + strings.Repeat("é", 200_000) + "\n\x1b[31mred\x1b[0m " + hostile + "\n"
	if err := w.Lines([]byte(text), time.Now()); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// endlessMove reports three rounds, and then the progress of a fourth as often as a real move does.
func endlessMove(ctx context.Context, open []api.Migration, id string, p api.Progress) (api.Report, error) {
	i := slices.IndexFunc(open, func(m api.Migration) bool { return m.ID == id })
	if i < 0 {
		return api.Report{}, api.Errorf(api.NotFound, "", "no such move")
	}
	p.Started(api.Move{ID: id, Pod: open[i].Pod, From: open[i].From, To: open[i].To, Mode: "pre-copy"})
	for _, step := range []string{"preflight", "reserve", "presync"} {
		p.Event(api.Event{Step: step, State: api.StepDone, MS: 400})
	}
	e := api.Event{Step: "precopy", State: api.StepProgress}
	for n := range 3 {
		e.Round = &api.Round{Number: n + 1, Bytes: 200 << 20 >> n, MS: 4000 / float64(n+1), Next: "again", Why: "shrinking"}
		e.BytesDone, e.MS = e.BytesDone+e.Round.Bytes, e.MS+e.Round.MS
		p.Event(e)
	}
	for tick := time.Tick(250 * time.Millisecond); ; {
		e.Round, e.BytesDone, e.MS = nil, e.BytesDone+1<<20, e.MS+250
		p.Event(e)
		select {
		case <-ctx.Done():
			return api.Report{}, ctx.Err()
		case <-tick:
		}
	}
}

func (a *agent) addMove(pod api.Pod, from string, downtime float64) {
	ended := timestamppb.New(time.Now().Add(time.Duration(len(a.moves)-25) * time.Minute))
	m := &droverv1.FinishedMove{
		Id: "m-" + pod.Name, Pod: pod.Name, From: from, To: pod.Node, Mode: "pre-copy", Outcome: "succeeded", Ended: ended,
		Report: &droverv1.MigrationReport{DowntimeMs: downtime, BytesSent: 400 << 20, FrozenBytes: 1 << 20, Rounds: 12},
	}
	for i, name := range []string{"preflight", "reserve", "presync", "precopy", "freeze", "final", "restore", "activate", "release", "retire"} {
		ms := []float64{90, 120, 600, 9000, 200, downtime / 2, downtime / 3, 2, downtime / 3, 150}[i]
		m.Steps = append(m.Steps, &droverv1.TimedStep{Name: name, State: "done", StartMs: m.Report.TotalMs, Ms: ms})
		m.Report.TotalMs += ms
	}
	for n := range 12 {
		m.Rounds = append(m.Rounds, &droverv1.MigrationRound{Number: int32(n + 1), Bytes: 200 << 20 / int64(n*n+1), Ms: 4000 / float64(n*n+1), Why: "shrinking"})
	}
	a.moves = append(a.moves, m)
	a.events = append(a.events,
		&droverv1.Event{Id: m.Id + "1", Time: ended, Type: "Warning", Reason: "ProbeFailed", Kind: "pod", Name: pod.Name, Node: from, Message: hostile, Count: 3},
		&droverv1.Event{Id: m.Id + "2", Time: ended, Type: "Normal", Reason: "MoveSucceeded", Kind: "pod", Name: pod.Name, Node: from, Message: "moved to " + pod.Node, Move: m.Id})
}
