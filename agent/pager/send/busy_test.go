package send_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/send"
)

// busy is a single-process pod whose clients overwrite a random KiB at regular intervals.
type busy struct {
	memory  []byte
	every   time.Duration // interval between writes
	next    time.Time
	random  *rand.ChaCha8
	at      *rand.Rand
	written []bool // pages, since the last scan
}

func newBusy(size int, every time.Duration) *busy {
	b := &busy{memory: make([]byte, size), every: every, next: time.Now(), random: rand.NewChaCha8([32]byte{1}), written: make([]bool, size/pager.PageSize)}
	_, _ = b.random.Read(b.memory) // never fails
	for i := range b.written {
		b.written[i] = true
	}
	b.at = rand.New(b.random)
	return b
}

// live performs the writes that are due.
func (b *busy) live() {
	for ; !b.next.After(time.Now()); b.next = b.next.Add(b.every) {
		at := b.at.IntN(len(b.memory) - 1<<10)
		_, _ = b.random.Read(b.memory[at : at+1<<10])
		b.written[at/pager.PageSize], b.written[(at+1<<10-1)/pager.PageSize] = true, true
	}
}

func (b *busy) Scan(context.Context) (pager.Scan, error) {
	b.live()
	scan := pager.Scan{Present: len(b.written), Exact: true}
	for i, written := range b.written {
		if written {
			scan.Written = append(scan.Written, pager.Run{Space: flatSpace, Start: uint64(i) * pager.PageSize, Pages: 1})
		}
	}
	clear(b.written)
	return scan, nil
}

func (b *busy) Read(r pager.Run, into []byte) (int, error) {
	b.live()
	return copy(into, b.memory[r.Start:r.End()]), nil
}

// link is a writer with a rate in bytes per second.
type link float64

func (l link) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(float64(len(b)) / float64(l) * float64(time.Second)))
	return len(b), nil
}

// TestWhatIsOverwrittenCostsLittleMore overwrites 1,000 KiB blocks per second while the memory is sent at 150 Mbit/s. The
// relative overhead doesn't depend on the memory's size.
func TestWhatIsOverwrittenCostsLittleMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 16 << 20
		s, err := send.New(newBusy(size, time.Millisecond), link(150e6/8), send.Options{})
		require.NoError(t, err)
		begun := time.Now()
		for took := time.Hour; took > 20*time.Millisecond; {
			round, err := s.Round(context.Background())
			require.NoError(t, err)
			t.Logf("%4d pages in %7d bytes, %v", round.Written, round.Bytes, round.Took)
			took = round.Took
		}
		last, _, err := s.Final(context.Background())
		require.NoError(t, err)
		all := float64(s.Bytes()) / size
		t.Logf("%4d pages in %7d bytes under the freeze; %.3f times the memory, in %v", last.Written, last.Bytes, all, time.Since(begun))
		require.Less(t, all, 1.15)
	})
}
