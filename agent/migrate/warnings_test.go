package migrate

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/state"
)

// changingSource has a pod that gains state between preflight and the dump.
type changingSource struct{ source }

func (s changingSource) Facts(ctx context.Context, p state.Pod) (Facts, error) {
	f, err := s.source.Facts(ctx, p)
	f.NotKept, f.Warnings = []string{"db (pid 7) in container main: it has a\nlease"}, []string{"NAT"}
	f.Host.Preserves = preserve.Set{"events"}
	return f, err
}

func (s changingSource) Dump(ctx context.Context, p Plan) (Dump, error) {
	d, err := s.source.Dump(ctx, p)
	return inspectedDump{d}, err
}

type inspectedDump struct{ Dump }

func (inspectedDump) Harms() []preserve.Harm { return nil }

func (inspectedDump) Findings() ([]string, []preserve.Use) {
	return []string{"db (pid 8 and 1 more) in container main: it has a lease"}, []preserve.Use{{Kind: "events", Who: "the pod"}}
}

func TestEachWarningIsReportedOnceByTheStepThatFindsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start("ams")
		w.start("fra")
		defer w.drain()
		steps := map[string]Progress{}
		report, err := NewDeparture(a.config(), w.plan(), changingSource{source{a}}, peer{a, w.hosts["fra"]}, func(p Progress) {
			if p.Warnings != "" {
				steps[p.Step] = p
			}
		}).Run(a.lifetime, context.Background())
		require.NoError(t, err)

		const lease = "db (pid 7) in container main: it has a lease"
		const late = "the pod has state of the kind events, which fra can't keep: it is lost (upgrade drover on fra)"
		require.Equal(t, []string{lease, "NAT", late}, report.Warnings)
		require.Len(t, steps, 2)
		require.Equal(t, lease+"\nNAT", steps["preflight"].Warnings)
		require.Equal(t, lease+"; NAT", steps["preflight"].Note, "clients of the first release show only the note")
		require.Equal(t, late, steps["freeze"].Warnings)
	})
}
