//go:build root

package fill

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// One thread frees pages 0 to 3 and another remaps page 8 to 1, as free and realloc do. A test can't control the order of the
// kernel's events, so these are synthetic.
func TestUnmapThatIsToldLate(t *testing.T) {
	const base = 1 << 32
	at := func(page uint64) uint64 { return base + page*pager.PageSize }
	var (
		free   = message{Event: eventUnmap, Args: [3]uint64{at(0), at(4)}}
		move   = message{Event: eventRemap, Args: [3]uint64{at(8), at(1), pager.PageSize}}
		second = message{Event: eventUnmap, Args: [3]uint64{at(8), at(9)}}
	)
	for name, c := range map[string]struct {
		told []message
		owed []uint64
	}{
		"in order":             {[]message{free, move, second}, []uint64{1, 4, 5, 6, 7}},
		"late":                 {[]message{move, free, second}, []uint64{1, 4, 5, 6, 7}},
		"freed after the move": {[]message{move, second, free}, []uint64{4, 5, 6, 7}},
	} {
		sealed, err := store.Open(newSetting(t, base, 9, 9).dir)
		require.NoError(t, err)
		p, s := &process{state: &shared{}, store: sealed}, &space{view: sealed.View(victimSpace)}
		for _, p.state.Mail = range c.told {
			p.state.Number++
			require.NoError(t, p.do(s))
			require.NoError(t, p.do(s), "as by a pager that comes after")
		}
		var owed []uint64
		for page := range uint64(9) {
			if _, is := s.view.Lookup(at(page)); is {
				owed = append(owed, page)
			}
		}
		require.Equal(t, c.owed, owed, name)
		require.NoError(t, sealed.Close())
	}
}
