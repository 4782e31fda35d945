//go:build root

package fill

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// supply plays the target's agent after a post-copy resume: it puts faulted pages into the store.
func supply(ctx context.Context, t *testing.T, v *victim, p *Pager, s *store.Sealed) <-chan error {
	done := make(chan error, 1)
	go func() {
		done <- p.Faults(ctx, func(faults []Fault) error {
			var pages []pager.Run
			for _, f := range faults {
				pages = append(pages, pager.Run{Space: f.Space, Start: f.Address, Pages: 1})
				tag := tagOf(int((f.Address - v.base) / pager.PageSize))
				if err := s.Put(f.Space, f.Address, content(tag)); err != nil {
					return err
				}
			}
			return p.Arrived(ctx, pages...)
		})
	}()
	return done
}

func TestPagesThatArriveLater(t *testing.T) {
	for _, kill := range []bool{false, true} {
		v := startVictim(t, "crowd", 1024)
		set := newSetting(t, v.base, v.pages, 100)
		p := startPager(t, set)
		s, err := store.Open(set.dir)
		require.NoError(t, err)
		defer s.Close()
		v.restore(set.work)
		require.NoError(t, p.Begin(t.Context()))
		// An absent page is not filled in before it is supplied.
		g := progress(t, p)
		for g.Waiting == 0 {
			nap(1e6)
			g = progress(t, p)
		}
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		served := supply(ctx, t, v, p, s)
		if kill {
			for n := 0; n < 10 && !g.Done; n++ {
				if n%3 == 0 {
					g = works(t, p, g)
				}
				nap(moment(5e6))
				_ = unix.Kill(g.Pid, unix.SIGKILL) // it may have completed
				g = successor(t, p, g)
			}
		}
		wait(t, p)
		require.NoError(t, <-served)
		v.end()
		require.Zero(t, s.Absent())
	}
}
