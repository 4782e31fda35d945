package migrate

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/state"
)

// closingSource has a pod that closes a connection just before the freeze.
type closingSource struct{ source }

func (s closingSource) Facts(ctx context.Context, p state.Pod) (Facts, error) {
	f, err := s.source.Facts(ctx, p)
	f.Host.Preserves = preserve.Set{preserve.ClosingConnections}
	return f, err
}

func (s closingSource) Dump(ctx context.Context, p Plan) (Dump, error) {
	d, err := s.source.Dump(ctx, p)
	return dumpWithOrphan{d}, err
}

type dumpWithOrphan struct{ Dump }

func (dumpWithOrphan) Closing() Closing {
	return Closing{Uses: []preserve.Use{{Kind: preserve.ClosingConnections, Who: "the pod"}}}
}

func TestAMoveToAnOlderAgentWarnsOfClosedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start("ams")
		w.start("fra")
		defer w.drain()
		report, err := NewDeparture(a.config(), w.plan(), closingSource{source{a}}, peer{a, w.hosts["fra"]}, func(Progress) {}).Run(a.lifetime, context.Background())
		require.NoError(t, err)
		require.Equal(t, []string{
			"the pod has connections that it has closed with unsent data, which fra can't keep: they are reset (upgrade drover on fra)",
		}, report.Warnings)
	})
}
