package drain

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

func TestTheVolumeOfAPodThatNeverStartsMovesLateOrFailsTheDrain(t *testing.T) {
	const manifest = `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"db"},"spec":{"containers":[{"name":"c","image":"i"}],
		"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"data"}}]}}`
	for level, moves := range map[state.FeatureLevel]bool{state.LevelObjects: false, state.LevelPlacement: true} {
		synctest.Test(t, func(t *testing.T) {
			m := newDrainMesh(t, podAt("ams", "db", state.Needs{Volumes: []string{"data"}}), state.DeletePod{Name: "db", UID: "u-db"})
			for _, n := range m.view().Nodes() {
				n.Version = state.VersionWithLevel("test", level)
				m.apply(state.RegisterNode{Node: n})
			}
			m.apply(state.RaiseFeatureLevel{Level: level})
			m.apply(state.ChangeObjects{Put: []state.Object{{Kind: state.ObjectPod, Namespace: "default", Name: "db", UID: "o", Manifest: []byte(manifest)}}})
			d, began := m.drain("ams", 1), time.Now()
			d.move = func(context.Context, state.Pod, string, api.Progress) (api.Report, bool, error) {
				return api.Report{}, false, nil
			}
			ended := d.run(t.Context(), t.Context())
			require.Len(t, ended, 1)
			require.Equal(t, moves, ended[0].Outcome == api.DrainMoved, ended[0].Reason)
			require.Equal(t, lockedTimeout, time.Since(began))
		})
	}
}
