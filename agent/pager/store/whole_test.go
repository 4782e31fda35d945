package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/send"
)

// A pod that resumes after each final transfer is sent in consecutive streams. A store that starts from another store's Whole
// output ends up with the same content.
func TestStreamsThatFollowEachOther(t *testing.T) {
	spaces := manySpaces(4)
	seeds := uint64(10)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		p, first := newPod(seed), newStore(t, 64*mib)
		var stream bytes.Buffer
		sender, err := send.New(p, &stream, send.Options{Seed: seed + 1})
		require.NoError(t, err)
		stores := []*Store{first}
		var sum batch.Sum
		for generation := range 6 {
			if generation > 0 {
				stream.Reset()
				sender.Continue(&stream)
			}
			p.live(60, spaces)
			_, err := sender.Round(t.Context())
			require.NoError(t, err)
			p.live(20, spaces)
			_, sum, err = sender.Final(t.Context())
			require.NoError(t, err)
			for _, s := range stores {
				require.NoError(t, s.Receive(t.Context(), bytes.NewReader(stream.Bytes())), "seed %d, generation %d", seed, generation)
			}
			if generation == 2 || generation == 3 {
				var whole bytes.Buffer
				require.NoError(t, stores[len(stores)-1].Whole(&whole))
				next := newStore(t, 64*mib)
				require.NoError(t, next.Receive(t.Context(), &whole))
				stores = append(stores, next)
			}
		}
		for _, s := range stores {
			require.LessOrEqual(t, int(s.slots.end), 2*int(sum.Entries)+200, "slots are used again")
			o := sealed(t, s, sum)
			for space, pages := range p.pages {
				agree(t, o, o.View(space), withoutZeros(pages))
			}
		}
	}
}

func TestStreamOfAnotherSender(t *testing.T) {
	s := newStore(t, mib)
	for i, seed := range []uint64{1, 1, 2} {
		var stream bytes.Buffer
		e, err := batch.NewEncoder(&stream, batch.EncoderOptions{Seed: seed})
		require.NoError(t, err)
		require.NoError(t, e.Pages(run(web, 0x1000, 1), 1, page('a')))
		require.NoError(t, e.Flush())
		if err = s.Receive(t.Context(), &stream); i < 2 {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, batch.ErrCorrupt)
		}
	}
}
