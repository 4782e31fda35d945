package group

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// nodes plays both ends of each move against the real state machine. A pod's name says what goes wrong with it.
type nodes struct{ state *agenttest.Instant }

func (n nodes) View(context.Context) (state.View, error) { return n.state.View(), nil }

func (nodes) DryRun(_ context.Context, p state.Pod, _ string, _ api.MoveOptions) (found api.Preflight, _ error) {
	if p.Name == "refused" {
		found.Refusals = []api.Refusal{{Reason: "it holds a device"}}
	}
	return found, nil
}

func (n nodes) Move(ctx context.Context, p state.Pod, target string, o api.MoveOptions, _ api.Progress) (api.Report, error) {
	id, lost := "m-"+p.Name, api.Errorf(api.Unavailable, "", "the agent went away")
	propose := func(c state.Command) { _, _ = n.state.Propose(ctx, c) }
	switch {
	case p.Name == "refused":
		return api.Report{}, &api.Error{Code: api.FailedPrecondition, Refusals: []api.Refusal{{Reason: "it holds a device"}}}
	case p.Name == "hung":
		<-ctx.Done()
		return api.Report{}, ctx.Err()
	case o.Group == "":
		return api.Report{BytesSent: o.Bandwidth}, nil
	}
	propose(state.Reserve{Migration: id, Pod: p.Name, Source: p.Node, Target: target, Group: o.Group})
	propose(state.AdvanceMember{Migration: id, Node: target, Stage: state.MemberVerified})
	for range n.state.Watch(ctx) {
		if g, _ := n.state.View().Group(o.Group); g.Phase == state.Aborted {
			return api.Report{}, api.Errorf(api.Aborted, "", "its group was aborted")
		} else if g.Phase == state.Activated {
			break
		}
	}
	switch p.Name {
	case "returned":
		propose(state.Return{Migration: id, Node: target})
		return api.Report{}, lost
	case "lost":
		return api.Report{}, lost
	}
	if propose(state.Complete{Migration: id, Node: target}); p.Name == "unreported" {
		return api.Report{}, lost
	}
	return api.Report{BytesSent: o.Bandwidth}, nil
}

func newCoordinator(t *testing.T, names ...string) (c *Coordinator, members []Member) {
	t.Helper()
	var pods []state.CreatePod
	for _, name := range names {
		pods = append(pods, pod(name, "ams", 1))
	}
	n := nodes{&agenttest.Instant{Machine: newMachine(t, pods...)}}
	for _, p := range n.state.View().Pods() {
		members = append(members, Member{Pod: p, Target: "fra1"})
	}
	return &Coordinator{Dispatch: n, Proposer: &cluster.Proposer{State: n.state}}, members
}

func unwatched(string) api.Progress { return nil }

func TestOutcomes(t *testing.T) {
	for name, want := range map[string]struct {
		healthy, other api.MemberOutcome
		code           api.Code
		text           string
	}{
		"fine":       {api.MemberMoved, api.MemberMoved, "", ""},
		"unreported": {api.MemberMoved, api.MemberMoved, "", ""},
		"refused":    {api.MemberStayed, api.MemberStayed, api.FailedPrecondition, "no pod of the group has moved: pod refused"},
		"hung":       {api.MemberStayed, api.MemberStayed, api.Aborted, "it was cancelled"},
		"returned":   {api.MemberMoved, api.MemberStayed, api.Aborted, "returned could not be restored"},
		"lost":       {api.MemberMoved, api.MemberUnknown, api.Unavailable, "the outcome for lost"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, members := newCoordinator(t, "a", name)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				r, err := c.Move(ctx, members, api.MoveOptions{}, unwatched)
				assert.Equal(t, want.healthy, r.Members[0].Outcome)
				assert.Equal(t, want.other, r.Members[1].Outcome)
				if want.code == "" {
					require.NoError(t, err)
					return
				}
				require.ErrorContains(t, err, want.text)
				assert.Equal(t, want.code, api.AsError(err).Code)
			})
		})
	}
}

func TestMovingMembersShareTheBandwidth(t *testing.T) {
	for moving, names := range map[int64][]string{1: {"a", "b"}, 3: {"a", "b", "c", "d"}} {
		c, members := newCoordinator(t, names...)
		members[0].Target = "ams"
		r, err := c.Move(t.Context(), members, api.MoveOptions{Bandwidth: 900}, unwatched)
		require.NoError(t, err)
		assert.Equal(t, []string{"a"}, r.Pods(api.MemberInPlace))
		assert.Equal(t, 900/moving, r.Members[1].Report.BytesSent)
		assert.Equal(t, moving == 1, r.ID == "", "a single move needs no group")
	}
}

func TestDryRunCommitsNothing(t *testing.T) {
	c, members := newCoordinator(t, "a", "refused")
	before := c.Proposer.View()
	r, err := c.dryRun(t.Context(), members, api.MoveOptions{})
	require.NoError(t, err)
	assert.Equal(t, []string{"refused"}, r.Pods(api.MemberStayed))
	assert.Equal(t, before, c.Proposer.View())
}

func TestSelectPods(t *testing.T) {
	c, _ := newCoordinator(t, "a", "b", "c.shop")
	s := Service{Coordinator: c}
	for _, c := range [][3]string{{"", "name", "a b"}, {"", "name notin (a)", "b"}, {"shop", "name", "c.shop"}, {"", "name=c.shop", ""}} {
		resp, err := s.SelectPods(t.Context(), &droverv1.SelectPodsRequest{Namespace: c[0], Selector: c[1]})
		require.NoError(t, err)
		assert.Equal(t, c[2], strings.Join(resp.GetPods(), " "))
	}
	for _, selector := range []string{"", " ", "a in", strings.Repeat("a,", maxSelector) + "a"} {
		_, err := s.SelectPods(t.Context(), &droverv1.SelectPodsRequest{Selector: selector})
		require.Error(t, err)
		assert.Equal(t, api.InvalidArgument, api.AsError(err).Code)
	}
	_, err := s.members(t.Context(), api.GroupRequest{To: "fra", Pods: make([]string, state.MaxGroup+1)})
	require.ErrorContains(t, err, "not 33")
}
