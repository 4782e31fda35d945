package supervisor

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pod"
)

func TestBackOffGrowsAndResets(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	c := pod.ContainerStatus{Phase: pod.Exited, Exited: now}
	var waits []time.Duration
	for range 8 {
		at := NextRestart(c)
		waits = append(waits, at.Sub(c.Exited))
		c.LastRestart = pod.LastRestart{At: at, BackOff: backOff(c)}
		c.Exited = at.Add(time.Second) // it exits a second after each start
	}
	s := time.Second
	require.Equal(t, []time.Duration{0, 10 * s, 20 * s, 40 * s, 80 * s, 160 * s, 300 * s, 300 * s}, waits)
	c.Exited = c.LastRestart.At.Add(resetAfter)
	require.Equal(t, c.Exited, NextRestart(c), "it ran long enough to restart at once")
	c.Exited = time.Time{}
	require.Equal(t, c.LastRestart.At.Add(maxBackOff), NextRestart(c), "its exit was not observed")
}

func TestRestartPolicy(t *testing.T) {
	for _, c := range []struct {
		policy       string
		code         int
		wantsRestart bool
	}{
		{"", 0, true}, {"", 1, true},
		{"Always", 0, true}, {"Always", 137, true},
		{"OnFailure", 0, false}, {"OnFailure", 1, true}, {"OnFailure", -1, true},
		{"Never", 0, false}, {"Never", 1, false},
	} {
		text := "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec:\n  containers: [{name: a, image: a, command: [a]}]\n"
		if c.policy != "" {
			text += "  restartPolicy: " + c.policy + "\n"
		}
		m, err := pod.ParseManifest([]byte(text))
		require.NoError(t, err)
		require.Equal(t, c.wantsRestart, WantsRestart(m, pod.ContainerStatus{ExitCode: c.code}), fmt.Sprintf("%q after code %d", c.policy, c.code))
	}
}

func TestAnExitWithAWrongClockDelaysNoRestart(t *testing.T) {
	now := time.Now()
	exited := func(at time.Time) pod.ContainerStatus {
		return pod.ContainerStatus{Phase: pod.Exited, Exited: at, LastRestart: pod.LastRestart{At: at, BackOff: maxBackOff}}
	}
	require.False(t, mayRestart(exited(now), now))
	require.True(t, mayRestart(exited(now.AddDate(0, 0, 70)), now))
}

func TestAFailedStartWaitsButHoldsUpNoOtherPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := failures{}
		require.Equal(t, failed.add("a", errors.ErrUnsupported), failed.recent("a"))
		require.NoError(t, failed.recent("b"))
		<-time.After(pollInterval)
		require.NoError(t, failed.recent("a"))
	})
}
