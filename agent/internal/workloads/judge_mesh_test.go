//go:build kubernetes

package workloads

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
)

// meshSide runs the passes of both controllers itself, on its own clock.
type meshSide struct {
	*simMesh
	scenario   *scenario
	controller *Controller
	seen       observations
	states     map[string]string // by UID
}

func newMeshSide(t *testing.T, s *scenario) *meshSide {
	m := &meshSide{simMesh: newMesh(t, 0), scenario: s, seen: observations{now: time.Now()}, states: map[string]string{}}
	m.controller = &Controller{Node: "ams", State: m, Nodes: m, Readiness: m.readiness, reports: new(reports), Log: slog.New(slog.DiscardHandler)}
	m.must(state.RaiseFeatureLevel{Level: state.LevelWorkloads})
	for name, site := range s.sites {
		m.must(state.RegisterNode{Node: state.Node{
			Name: name, Site: site, Addr: netip.MustParseAddrPort("10.77.1.1:7400"), Configured: map[string]string{"scenario": s.name},
			Version: state.VersionWithLevel("test", state.LevelWorkloads),
		}})
	}
	m.apply(judgedService)
	return m
}

func (m *meshSide) apply(text string) {
	set, err := manifest.Parse([]manifest.File{{Name: "scenario", Data: []byte(text)}}, "")
	require.NoError(m.t, err)
	o := m.draft(state.ObjectKind(set.Objects[0].Kind), "web", "", "")
	o.Manifest = set.Objects[0].JSON
	m.put(o)
}

func (m *meshSide) change(j judged, to string) {
	p := m.pod(j.name)
	m.states[p.UID] = to
	m.must(readiness(p, to == warm))
	if to == gone {
		m.must(state.DeletePod{Name: p.Name, UID: p.UID})
	}
	if to == Failed { // skips the back-off
		m.settle()
		m.age()
	}
}

func (m *meshSide) setNode(node, to string) {
	switch to {
	case "unreachable":
		m.cutOff(node)
	case "lost":
		m.seen.now = m.seen.now.Add(lostAfter)
	default:
		m.cutOff()
		for _, p := range m.View().PodsAt(node) {
			if m.states[p.UID] == warm {
				m.change(judged{name: p.Name}, unready)
			}
		}
	}
}

func (m *meshSide) age() { m.seen.now = m.seen.now.Add(time.Hour) }

func (m *meshSide) Pods(_ context.Context, node string) (all []api.Pod, _ error) {
	for _, p := range m.View().PodsAt(node) {
		phase, c := api.PodRunning, api.Container{State: string(pod.Running), Ready: m.states[p.UID] == warm}
		if is := m.states[p.UID]; is == Succeeded || is == Failed {
			phase, c.State = api.PodPhase(is), string(pod.Exited)
		}
		all = append(all, api.Pod{UID: p.UID, Epoch: p.Epoch, Phase: phase, Containers: []api.Container{c}})
	}
	return all, nil
}

// settle returns the pods once two passes have committed nothing.
func (m *meshSide) settle() podSet {
	ctx, placer := m.t.Context(), newPlacer(m.controller)
	for passes, idle := 0, 0; idle < 2; passes++ {
		require.Less(m.t, passes, 30, "the controllers never rest")
		before := m.View().Index()
		m.seen = m.controller.observe(ctx, workloadsOf(m.View()), m.seen, m.seen.now.Add(pollInterval))
		m.controller.reconcile(ctx, m.seen)
		placer.scan(m.View())
		placer.work(ctx, m.View(), m.readiness())
		for len(placer.running) > 0 {
			placer.finish(<-placer.done)
		}
		if idle++; m.View().Index() != before {
			idle = 0
		}
	}
	return m.list()
}

func (m *meshSide) list() (all podSet) {
	service := new(catalog.Cache).Live(m.View(), m.seen.down).Services[0]
	for _, p := range m.View().Pods() {
		j := judged{name: p.Name, node: p.Node, image: p.Containers[0].Image, is: cmp.Or(m.states[p.UID], unready)}
		j.hasEndpoint = slices.ContainsFunc(service.Pods, func(listed catalog.Pod) bool { return listed.UID == p.UID })
		if p.Deleting {
			j.is = terminating
		} else if j.is == warm && m.seen.now.Sub(m.seen.pods[p.UID].readySince).Seconds() >= float64(m.scenario.minReady) {
			j.is = available
		}
		if p.Node != m.scenario.away[0] || j.hasEndpoint {
			all = append(all, j)
		}
	}
	return m.scenario.identify(all)
}
