package migrate

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// behind moves the pod in a mode that may send memory after the resume.
func (w *world) behind(mode Mode, answer converge.Answer, watch func(Progress)) (Report, error) {
	p := w.plan()
	p.Mode, p.Terms.OnDivergence = mode, answer
	a := w.hosts["ams"].agent
	return NewDeparture(a.config(), p, source{a}, peer{a, w.hosts["fra"]}, watch).Run(a.lifetime, context.Background())
}

func TestMemoryFollowsThePod(t *testing.T) {
	for _, c := range []struct {
		name   string
		mode   Mode
		answer converge.Answer
		dirty  int // pages that the pod writes while a hundred are sent
		rounds bool
		behind bool
	}{
		{"post-copy", PostCopy, "", 0, false, true},
		{"hybrid", Hybrid, "", 0, true, true},
		{"hybrid of a pod that writes fast", Hybrid, converge.AnswerThrottle, 400, true, true},
		{"a pre-copy that diverges", PreCopy, converge.AnswerHybrid, 400, true, true},
		{"a pre-copy that doesn't", PreCopy, converge.AnswerHybrid, 0, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.hosts["ams"].dirty = c.dirty
				w.start("ams")
				w.start("fra")
				defer w.drain()
				var told Progress
				report, err := w.behind(c.mode, c.answer, func(p Progress) {
					if p.Step == "paging" && p.Status == Started {
						told = p
					}
				})
				require.NoError(t, err)
				synctest.Wait()
				w.settled(t, c.name)
				require.Equal(t, c.behind, w.paged > 0)
				require.Equal(t, c.behind, told.Left > 0)
				if c.behind {
					require.Equal(t, "until the last page has arrived the pod needs both ams and fra", told.Note)
				}
				var steps []string
				for _, s := range report.Steps {
					steps = append(steps, s.Name)
				}
				require.Equal(t, c.rounds, slices.Contains(steps, "precopy"))
				require.Equal(t, []string{"release", "paging", "retire"}, steps[len(steps)-3:])
				require.Zero(t, report.Throttled)
			})
		})
	}
}

// The link is cut for a while. The move continues, and reports no failure.
func TestMemoryFollowsOverABrokenLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		tries := 0
		w.fault = func(point string, when moment) error {
			if point != "fra paging" || when != before {
				return nil
			}
			if tries++; tries > 5 {
				return nil
			}
			if tries == 1 { // the source first learns that the pod runs
				return errFault
			}
			w.mu.Lock()
			streams := slices.Clone(w.streams)
			w.mu.Unlock()
			for _, one := range streams {
				_ = one.Close()
			}
			return errFault
		}
		_, err := w.behind(PostCopy, "", func(p Progress) {
			require.NotEqual(t, Broken, p.Status, "%s: %s", p.Step, p.Note)
		})
		require.NoError(t, err)
		synctest.Wait()
		w.settled(t, "a broken link")
		require.Equal(t, 6, tries)
	})
}

// The source's copy is gone, so the pod at the target is stopped, and the caller is told.
func TestPodIsEndedThatNeverHasItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		w.fault = func(point string, when moment) error {
			if point == "fra paging" && when == before {
				w.mu.Lock()
				w.hosts["ams"].running, w.hosts["ams"].frozen = false, false
				w.mu.Unlock()
			}
			return nil
		}
		_, err := w.behind(PostCopy, "", func(Progress) {})
		var failed *Error
		require.True(t, errors.As(err, &failed), "%v", err)
		require.Equal(t, []string{"paging", "fra"}, []string{failed.Step, failed.Node})
		require.Contains(t, failed.Settled, "has failed at fra permanently")
		synctest.Wait()
		require.NotEmpty(t, w.hosts["fra"].failed)
		require.False(t, w.hosts["fra"].running)
		pod := w.plan().Pod
		require.Equal(t, "fra", pod.Node)
		require.Empty(t, pod.Migration, "the move is over")
	})
}
