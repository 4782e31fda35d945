package ownership

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/state"
)

// emptyHost has no pod, as after drover mesh restore.
type emptyHost struct{ driver.Inventory }

func (emptyHost) Info(string) (driver.Info, error) { return driver.Info{}, driver.ErrNotFound }

func TestAPodThatHasRunDoesNotReturnToItsOrigin(t *testing.T) {
	o := &Owner{Driver: emptyHost{}}
	for _, kind := range []state.OriginKind{state.OriginImage, state.OriginStandby, state.OriginCheckpoint} {
		for standby, want := range map[*state.Standby]bool{nil: true, {}: true, {Node: "fra", Checkpoint: "new", Epoch: 2}: false} {
			awaits, err := o.AwaitsStart(state.Pod{Epoch: 2, Origin: &state.Origin{Epoch: 2, Kind: kind}, Standby: standby})
			require.NoError(t, err)
			require.Equal(t, want, awaits, "%s %+v", kind, standby)
		}
	}
}
