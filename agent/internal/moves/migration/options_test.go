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

// annotated returns a pod with the given annotations, in YAML flow syntax.
func annotated(annotations string) state.Pod {
	return state.Pod{Name: "redis", Manifest: []byte(`{apiVersion: v1, kind: Pod, metadata: {name: redis, annotations: {` + annotations +
		`}}, spec: {containers: [{name: redis, image: redis}]}}`)}
}

func TestCallerOptionsOverrideAnnotations(t *testing.T) {
	pod := annotated("drover.dev/migration-mode: post-copy, drover.dev/on-divergence: freeze, drover.dev/downtime-budget: 50ms")
	for _, c := range []struct {
		name       string
		pod        state.Pod
		requestCtx api.MoveOptions
		mode       migrate.Mode
		terms      migrate.Terms
	}{
		{"defaults", annotated(""), api.MoveOptions{}, migrate.DefaultMode, migrate.Terms{}},
		{"annotations", pod, api.MoveOptions{}, migrate.PostCopy, migrate.Terms{OnDivergence: converge.AnswerFreeze, Budget: 50 * time.Millisecond, Insists: true}},
		{
			"caller", pod, api.MoveOptions{Mode: "stop-copy", OnDivergence: "fail", Budget: time.Second, Bandwidth: 7, Timeout: time.Hour, Stall: time.Minute},
			migrate.StopCopy,
			migrate.Terms{OnDivergence: converge.AnswerFail, Budget: time.Second, Bandwidth: 7, Timeout: time.Hour, Stall: time.Minute, Insists: true},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			mode, got, err := options(new(host.Driver), c.pod, c.requestCtx)
			require.NoError(t, err)
			require.Equal(t, c.mode, mode)
			require.Equal(t, c.terms, got)
		})
	}
}

func TestInvalidOptionsAreRefused(t *testing.T) {
	_, _, err := options(new(host.Driver), annotated(""), api.MoveOptions{Mode: "precopy", OnDivergence: "stop", Timeout: -1})
	e := api.AsError(err)
	require.Equal(t, api.InvalidArgument, e.Code)
	require.Equal(t, []api.Violation{
		{Field: "mode", Why: `"precopy" is not one of stop-copy, pre-copy, post-copy, hybrid`},
		{Field: "on-divergence", Why: `"stop" is not one of throttle, freeze, hybrid, fail`},
		{Field: "timeout", Why: "must not be negative"},
	}, e.Violations)
}

// A pod that must survive the loss of any node never depends on two of them.
func TestFailoverPolicyRulesOutPostCopy(t *testing.T) {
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
	require.ErrorContains(t, err, "hybrid leaves memory on the source")
	_, _, err = options(new(host.Driver), p, api.MoveOptions{OnDivergence: "freeze"})
	require.NoError(t, err)
}

// Annotations accept exactly the values that a move accepts.
func TestAnnotationsAcceptAllOptions(t *testing.T) {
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
