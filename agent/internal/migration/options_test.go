package migration

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/state"
)

// annotated is a pod with those annotations, as YAML has them.
func annotated(annotations string) state.Pod {
	return state.Pod{Name: "redis", Manifest: []byte(`{apiVersion: v1, kind: Pod, metadata: {name: redis, annotations: {` + annotations +
		`}}, spec: {containers: [{name: redis, image: redis}]}}`)}
}

func TestTermsAreTheCallersThenThePods(t *testing.T) {
	pod := annotated("drover.dev/migration-mode: post-copy, drover.dev/on-divergence: freeze, drover.dev/downtime-budget: 50ms")
	for _, c := range []struct {
		name  string
		pod   state.Pod
		asked api.MoveOptions
		mode  migrate.Mode
		terms migrate.Terms
	}{
		{"nobody says anything", annotated(""), api.MoveOptions{}, migrate.DefaultMode, migrate.Terms{}},
		{"the pod does", pod, api.MoveOptions{}, migrate.PostCopy, migrate.Terms{OnDivergence: converge.AnswerFreeze, Budget: 50 * time.Millisecond, Insists: true}},
		{
			"the caller does", pod, api.MoveOptions{Mode: "stop-copy", OnDivergence: "fail", Budget: time.Second, Bandwidth: 7, Timeout: time.Hour, Stall: time.Minute},
			migrate.StopCopy,
			migrate.Terms{OnDivergence: converge.AnswerFail, Budget: time.Second, Bandwidth: 7, Timeout: time.Hour, Stall: time.Minute, Insists: true},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			mode, got, err := options(new(host.Driver), c.pod, c.asked)
			require.NoError(t, err)
			require.Equal(t, c.mode, mode)
			require.Equal(t, c.terms, got)
		})
	}
}

func TestTermsThatAreNoneAreRefused(t *testing.T) {
	_, _, err := options(new(host.Driver), annotated(""), api.MoveOptions{Mode: "precopy", OnDivergence: "stop", Timeout: -1})
	e := api.AsError(err)
	require.Equal(t, api.InvalidArgument, e.Code)
	require.Equal(t, []api.Violation{
		{Field: "mode", Why: `"precopy" is none of stop-copy, pre-copy, post-copy, hybrid`},
		{Field: "on-divergence", Why: `"stop" is none of throttle, freeze, hybrid, fail`},
		{Field: "timeout", Why: "is below zero"},
	}, e.Violations)
}

// A pod that has to survive the loss of any node never needs two of them.
func TestTermsOfAPodWithFailoverLeaveNothingBehind(t *testing.T) {
	p := annotated("")
	p.Failover = state.FailoverRestart
	for field, o := range map[string]api.MoveOptions{"mode": {Mode: "post-copy"}, "on-divergence": {OnDivergence: "hybrid"}} {
		_, _, err := options(new(host.Driver), p, o)
		e := api.AsError(err)
		require.Equal(t, api.InvalidArgument, e.Code)
		require.Len(t, e.Violations, 1)
		require.Equal(t, field, e.Violations[0].Field)
		require.Contains(t, e.Violations[0].Why, "drover.dev/failover")
	}
	_, _, err := options(new(host.Driver), p, api.MoveOptions{Mode: "hybrid"})
	require.ErrorContains(t, err, "hybrid leaves memory behind")
	_, _, err = options(new(host.Driver), p, api.MoveOptions{OnDivergence: "freeze"})
	require.NoError(t, err)
}

// What a manifest may say is what a move knows.
func TestManifestsKnowAllTerms(t *testing.T) {
	for _, mode := range migrate.Modes() {
		got, _, err := options(new(host.Driver), annotated("drover.dev/migration-mode: "+string(mode)), api.MoveOptions{})
		require.NoError(t, err)
		require.Equal(t, mode, got)
	}
	for _, answer := range converge.Answers() {
		_, got, err := options(new(host.Driver), annotated("drover.dev/on-divergence: "+string(answer)), api.MoveOptions{})
		require.NoError(t, err)
		require.Equal(t, answer, got.OnDivergence)
	}
	_, _, err := options(new(host.Driver), annotated("drover.dev/migration-mode: x"), api.MoveOptions{})
	require.True(t, strings.HasSuffix(err.Error(), `"x" is not one of stop-copy, pre-copy, post-copy, hybrid`), err)
}
