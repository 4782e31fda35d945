package migrate

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// rewriting is a source whose pod keeps rewriting 1 MiB of files. Each generation begins with a sync of the disk.
type rewriting struct {
	slow
	sync, send time.Duration
}

func (r rewriting) Upper(p Plan) (Upper, error) {
	u, err := r.slow.Upper(p)
	return rewritten{u, r}, err
}

type rewritten struct {
	Upper
	by rewriting
}

func (r rewritten) Pack(_ context.Context, w io.Writer, _ func() func()) error {
	time.Sleep(r.by.sync) // virtual
	_, err := w.Write(make([]byte, 1<<20))
	time.Sleep(r.by.send)
	return err
}

func TestASlowDiskIsNotTakenForASlowLink(t *testing.T) {
	for _, c := range []struct {
		sync, send time.Duration
		want       error
	}{{time.Second, 40 * time.Millisecond, nil}, {0, time.Second, ErrDiverges}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			a := w.start("ams")
			w.start("fra")
			defer w.drain()
			p := w.plan()
			p.Terms.OnDivergence = converge.AnswerFail
			from := rewriting{slow{source: source{a}}, c.sync, c.send}
			_, err := NewDeparture(a.config(), p, from, peer{a, w.hosts["fra"]}, func(Progress) {}).Run(a.lifetime, t.Context())
			require.ErrorIs(t, err, c.want)
		})
	}
}
