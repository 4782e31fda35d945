package offline

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/state"
)

type quorum struct {
	cluster.State
	down bool
}

func (quorum) Leader() string { return "" }

func (q quorum) Sync(ctx context.Context) error {
	if q.down {
		return agenttest.NoQuorum{}.Sync(ctx)
	}
	return nil
}

// newKeeper has saved the records of fra, which has the pods plain and leased.
func newKeeper(t *testing.T) *Keeper {
	records, err := Load(t.TempDir(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	k := &Keeper{Node: "fra", Records: records, State: &agenttest.Instant{Machine: agenttest.ThreeNodes(t, "leased").Machine}}
	require.NoError(t, k.update(t.Context()))
	return k
}

// rebooted returns what the next agent makes of the disk, with a saved state.
func rebooted(t *testing.T, k *Keeper, saved state.View) *Mesh {
	records, err := Load(k.Records.dir, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	m := &Mesh{State: k.State, Node: "fra", Records: records}
	require.True(t, m.Begin(saved, time.Now()))
	return m
}

func podOf(v state.View, name string) state.Pod {
	p, _ := v.Pod(name)
	return p
}

func TestAPodWaitsOnceItMayHaveBeenHandedOver(t *testing.T) {
	for _, c := range []state.Command{
		state.Reserve{Migration: "m", Pod: "plain", Source: "fra", Target: "ams"},
		state.StopPod{Name: "plain", UID: "u-plain", Stopped: true},
		state.DeletePod{Name: "plain", UID: "u-plain"},
	} {
		k := newKeeper(t)
		saved := k.State.View()
		waits := func() string { return rebooted(t, k, saved).Waits(podOf(saved, "plain")) }
		_, err := k.Records.BeforePropose(t.Context(), quorum{k.State, true}, c)
		require.Error(t, err)
		require.Empty(t, waits(), "nothing was proposed")

		done, err := k.Records.BeforePropose(t.Context(), quorum{k.State, false}, c)
		require.NoError(t, err)
		require.NoError(t, k.update(t.Context()))
		require.NotEmpty(t, waits(), "the command is in flight")

		done()
		require.NoError(t, k.update(t.Context()))
		require.Empty(t, waits(), "it was refused")
	}
}

func TestOnlyExclusivePodsRunAndAreAnnounced(t *testing.T) {
	k := newKeeper(t)
	v := k.State.View()
	m := rebooted(t, k, v)
	announced := Announced{m, func(string) bool { return false }}
	require.Contains(t, m.Waits(podOf(v, "leased")), "may have failed over")
	require.Equal(t, []state.Pod{podOf(v, "plain")}, announced.View().Pods())

	require.NoError(t, m.Sync(t.Context()))
	require.Len(t, announced.View().Pods(), 2)
	require.False(t, m.Begin(v, time.Now()))
}

func TestSecretsAreStoredOnlyIfAllowed(t *testing.T) {
	k := newKeeper(t)
	v := k.State.View()
	in := &podconfig.Inputs{Node: "fra", Objects: map[string]podconfig.Object{"Secret s": {Version: "o/1", Data: map[string][]byte{"k": []byte("v")}}}}
	k.StoreSecrets, k.Inputs = true, func(string) (*podconfig.Inputs, bool) { return in, true }
	require.NoError(t, k.update(t.Context()))
	require.Equal(t, in, rebooted(t, k, v).Records.Inputs(podOf(v, "plain")))

	k.StoreSecrets = false
	require.NoError(t, k.update(t.Context()))
	require.Nil(t, rebooted(t, k, v).Records.Inputs(podOf(v, "plain")))
}

func TestADamagedRecordProvesNothing(t *testing.T) {
	k := newKeeper(t)
	v, path := k.State.View(), filepath.Join(k.Records.dir, "u-plain")
	require.NoError(t, os.WriteFile(path, []byte(`{"pod":"plain","epoch":1,`), 0o600))
	require.NotEmpty(t, rebooted(t, k, v).Waits(podOf(v, "plain")))
	require.NoFileExists(t, path)
}
