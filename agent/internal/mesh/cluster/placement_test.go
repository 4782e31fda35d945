package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestChooseTarget(t *testing.T) {
	v, _ := agenttest.Placed(t)
	p, _ := v.Pod("redis")
	ready := func(node string) string {
		if node == "fra3" {
			return "it does not answer"
		}
		return ""
	}
	for to, want := range map[string]string{"fra": "fra", "ams2": "ams2", "fra-site": "fra2"} {
		got, err := new(Measurer).ChooseTarget(t.Context(), v, p, to, ready)
		require.NoError(t, err, to)
		require.Equal(t, want, got, to)
	}
	for to, want := range map[string]api.Code{"ams1": api.FailedPrecondition, "ams-site": api.FailedPrecondition, "fra3": api.Unavailable, "nowhere": api.NotFound} {
		_, err := new(Measurer).ChooseTarget(t.Context(), v, p, to, ready)
		require.Equal(t, want, api.AsError(err).Code, "%q: %v", to, err)
	}
}

func TestARefusalAcrossArchitecturesSaysHowToKeepTheFiles(t *testing.T) {
	mesh := &agenttest.Instant{Machine: state.New()}
	for name, arch := range map[string]string{"ams": "amd64", "fra": "amd64", "pi": "arm64"} {
		mesh.Commit(t, state.RegisterNode{Node: state.Node{Name: name, Site: name, Arch: arch}})
	}
	cure := func(p state.Pod, to string) string {
		_, err := new(Measurer).ChooseTarget(t.Context(), mesh.View(), p, to, func(string) string { return "it does not answer" })
		return api.AsError(err).Cure
	}
	p := state.Pod{Name: "db", Node: "ams"}
	require.Equal(t, "see drover pod explain db", cure(p, "fra"))
	require.Contains(t, cure(p, "pi"), "drover cp db:PATH")
	p.Needs.Volumes = []string{"data"}
	require.Contains(t, cure(p, "pi"), "drover volume import data FILE --node pi")
}

func TestOnlyALiveMoveNeedsTheSameCPU(t *testing.T) {
	mesh := &agenttest.Instant{Machine: state.New()}
	for name, flags := range map[string][]string{"cloud": {"asimd", "sve"}, "pi": {"asimd"}} {
		mesh.Commit(t, state.RegisterNode{Node: state.Node{Name: name, Site: name, Arch: "arm64", CPUFlags: flags}})
	}
	move := func(p state.Pod, o api.MoveOptions) error {
		_, err := new(Measurer).MoveTarget(t.Context(), mesh.View(), p, "pi", o, agenttest.Away())
		return err
	}
	p := state.Pod{Name: "db", Node: "cloud"}
	require.Contains(t, api.AsError(move(p, api.MoveOptions{})).Cure, "drover migrate db --to pi --restart")
	require.NoError(t, move(p, api.MoveOptions{Mode: api.ModeRestart}))
}

func TestUnschedulable(t *testing.T) {
	v, _ := agenttest.Placed(t)
	pod, _ := v.Pod("redis")
	for name, c := range map[string]struct {
		r     state.Request
		v     state.View
		code  api.Code
		why   string
		nodes int
	}{
		"no mesh":          {code: api.Unavailable, why: "no node yet"},
		"no such place":    {v: v, r: state.Request{To: "mars"}, code: api.NotFound, why: "no node or site mars"},
		"where it is":      {v: v, r: state.Request{Pod: &pod, To: "ams1"}, code: api.FailedPrecondition, why: "no other node"},
		"none fits":        {v: v, r: state.Request{Needs: state.Needs{Selector: map[string]string{"a": "b"}}}, code: api.FailedPrecondition, why: "no node fits", nodes: 5},
		"none answers":     {v: v, r: state.Request{Ready: func(string) string { return "it does not answer" }}, code: api.Unavailable, why: "no node fits", nodes: 5},
		"none of the site": {v: v, r: state.Request{To: "fra-site", Needs: state.Needs{Selector: map[string]string{"a": "b"}}}, code: api.FailedPrecondition, why: "doesn't fit there", nodes: 3},
	} {
		d := state.Schedule(c.v, c.r)
		require.Empty(t, d.Node, name)
		err := Unschedulable("what", c.v, c.r, d)
		require.Equal(t, c.code, err.Code, name)
		require.Contains(t, err.Why, c.why, name)
		require.Len(t, err.Violations, c.nodes, name)
	}
}
