package dispatch

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// hungNode keeps its link up, but answers nothing.
type hungNode struct{ api.Mover }

func (hungNode) Migrate(ctx context.Context, _, _ string, _ api.MoveOptions, _ api.Progress) (api.Report, error) {
	<-ctx.Done()
	return api.Report{}, ctx.Err()
}

func (hungNode) CancelMigration(ctx context.Context, _ string) (api.Migration, error) {
	<-ctx.Done()
	return api.Migration{}, ctx.Err()
}

func TestACancelledMoveEndsAlthoughItsNodeHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := moveRemote(ctx, hungNode{}, "web", "fra", api.MoveOptions{}, nil)
		require.ErrorContains(t, err, "the outcome is unknown")
	})
}
