package send_test

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/send"
)

// move sends a pod's memory in rounds, with changes between and during them, and returns the resulting target.
func move(t *testing.T, p *pod, rounds int, o send.Options, last func(*send.Sender)) *target {
	t.Helper()
	m := newTarget()
	moveTo(t, m, p, rounds, o, last)
	return m
}

// moveTo is like move with a target that may already have pages.
func moveTo(t *testing.T, m *target, p *pod, rounds int, o send.Options, last func(*send.Sender)) {
	t.Helper()
	read, write := io.Pipe()
	m.sums = 0
	received := make(chan error, 1)
	go func() {
		err := m.receive(read)
		read.CloseWithError(err)
		received <- err
	}()
	s, err := send.New(p, write, o)
	require.NoError(t, err)
	for range rounds {
		for range p.rng.IntN(300) {
			p.mutate()
		}
		round, err := s.Round(context.Background())
		require.NoError(t, err)
		require.LessOrEqual(t, round.Sent+round.Zero+round.Refs+round.Deltas, round.Written+64)
	}
	for range p.rng.IntN(100) {
		p.mutate()
	}
	last(s)
	require.NoError(t, write.Close())
	require.NoError(t, <-received)
	require.Greater(t, m.sums, rounds, "sums that were compared")
}

// requireEqual compares the memory of the pod with what the target has.
func requireEqual(t *testing.T, p *pod, m *target) {
	t.Helper()
	for s, of := range p.spaces {
		require.Len(t, m.table[s], len(of), "pages of %s", s)
		for n, content := range of {
			x, there := m.table[s][n]
			require.True(t, there, "page %x of %s", n, s)
			if m.absent[x] {
				continue // stays at the source
			}
			got := m.slots[x]
			if x == pager.Zero {
				got = make([]byte, pager.PageSize)
			}
			require.True(t, bytes.Equal(content, got), "page %x of %s in slot %d", n, s, x)
		}
	}
	for s, of := range m.table {
		require.True(t, len(of) == 0 || p.spaces[s] != nil, "%s is gone", s)
	}
}

// forgetful is a pod whose scans count pages that they don't report.
type forgetful struct{ *pod }

func (f forgetful) Scan(ctx context.Context) (pager.Scan, error) {
	scan, err := f.pod.Scan(ctx)
	scan.Written = scan.Written[1:]
	return scan, err
}

func TestPagesThatNoRoundHasSentAreMissed(t *testing.T) {
	p := newPod(1, true)
	p.frozen = true
	s, err := send.New(forgetful{p}, io.Discard, send.Options{})
	require.NoError(t, err)
	_, _, err = s.Final(t.Context())
	require.ErrorContains(t, err, "the pod has 12 pages, and 8 were sent")
}

func TestTheTargetHasTheMemoryOfTheFreeze(t *testing.T) {
	var all send.Round
	seeds := uint64(6)
	if testing.Short() {
		seeds = 3
	}
	for seed := range seeds {
		p := newPod(seed, seed%3 != 0)
		var final send.Round
		m := move(t, p, 1+int(seed%6), send.Options{Readers: 1 + int(seed%2), Seed: seed + 1}, func(s *send.Sender) {
			before, err := s.Round(context.Background())
			require.NoError(t, err)
			for range p.rng.IntN(300) {
				p.mutate()
			}
			p.frozen = true
			final, _, err = s.Final(context.Background())
			require.NoError(t, err)
			all = add(add(all, before), final)
		})
		requireEqual(t, p, m)
		require.LessOrEqual(t, int(m.highest), m.peak+1+final.Sent+final.Deltas, "seed %d: the highest slot, at a peak of %d live ones", seed, m.peak)
	}
	for what, n := range map[string]int{"sent": all.Sent, "zero": all.Zero, "references": all.Refs, "deltas": all.Deltas, "freed": all.Freed} {
		require.NotZero(t, n, what)
	}
}

// A second process can continue from the first one's Known.
func TestAnotherProcessGoesOn(t *testing.T) {
	for seed := range uint64(2) {
		p, m := newPod(seed, true), newTarget()
		var saved bytes.Buffer
		moveTo(t, m, p, 1, send.Options{}, func(s *send.Sender) {
			_, err := s.Known()
			require.Error(t, err, "the pod runs")
			p.frozen = true
			_, _, err = s.Final(t.Context())
			require.NoError(t, err)
			known, err := s.Known()
			require.NoError(t, err)
			require.NoError(t, gob.NewEncoder(&saved).Encode(known))
		})
		known := &send.Known{}
		require.NoError(t, gob.NewDecoder(&saved).Decode(known))
		there := map[pager.Space]int{}
		for _, r := range known.Pages() {
			for n := range uint64(r.Pages) {
				require.NotNil(t, p.spaces[r.Space][r.Start/pager.PageSize+n])
			}
			there[r.Space] += r.Pages
		}
		for s, of := range p.spaces {
			require.Equal(t, len(of), there[s])
		}
		p.frozen, p.exact = false, false // a new reader can't tell what was written
		moveTo(t, m, p, 1, send.Options{Known: known}, func(s *send.Sender) {
			p.frozen = true
			_, _, err := s.Final(t.Context())
			require.NoError(t, err)
		})
		requireEqual(t, p, m)
	}
	_, err := send.New(newPod(1, true), io.Discard, send.Options{Known: &send.Known{Seed: 1, Hashes: make([]byte, 28), Spaces: []send.KnownSpace{{Bases: []uint64{0}}}}})
	require.ErrorContains(t, err, "makes no sense")
}

func add(a, b send.Round) send.Round {
	return send.Round{
		Sent: a.Sent + b.Sent, Zero: a.Zero + b.Zero, Refs: a.Refs + b.Refs, Deltas: a.Deltas + b.Deltas, Freed: a.Freed + b.Freed,
	}
}

func TestWhatTheTargetLacksIsListed(t *testing.T) {
	for _, exact := range []bool{true, false} {
		for seed := range uint64(3) {
			p := newPod(seed, exact)
			reads := 0
			var listed send.Round
			m := move(t, p, int(seed%4), send.Options{Seed: seed + 1}, func(s *send.Sender) {
				reads, p.frozen = p.reads, true
				var err error
				listed, _, err = s.Absent(context.Background())
				require.NoError(t, err)
				reads = p.reads - reads
			})
			requireEqual(t, p, m)
			require.Zero(t, listed.Sent+listed.Deltas, "pages that crossed")
			require.NotZero(t, listed.Absent)
			if exact || seed%4 == 0 {
				require.Zero(t, reads, "pages that were read though nothing had to be compared")
			}
		}
	}
}

func TestPagesThatAreNotWrittenAreNotRead(t *testing.T) {
	p := newPod(1, true)
	p.restless = false
	for range 200 {
		p.mutate()
	}
	before := 0
	move(t, p, 1, send.Options{}, func(s *send.Sender) {
		p.hidden = map[pager.Space]map[uint64]bool{}
		_, err := s.Round(context.Background()) // reads what was hidden
		require.NoError(t, err)
		before, p.frozen = p.reads, true
		_, _, err = s.Final(context.Background())
		require.NoError(t, err)
	})
	require.Equal(t, before, p.reads)
}

func TestARoundEndsWithItsContext(t *testing.T) {
	p := newPod(1, true)
	p.restless = false
	for range 400 {
		p.mutate()
	}
	ours, theirs := net.Pipe() // supports deadlines, and blocks until the data is read
	defer ours.Close()
	defer theirs.Close()
	s, err := send.New(p, ours, send.Options{})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		_, err := s.Round(ctx)
		ended <- err
	}()
	_, err = io.ReadFull(theirs, make([]byte, 100))
	cancel()
	require.ErrorIs(t, <-ended, context.Canceled)
	require.NoError(t, err)
	_, err = s.Round(context.Background())
	require.ErrorContains(t, err, "broken off before")
}

func TestAWriterThatFailsEndsTheRound(t *testing.T) {
	p := newPod(1, true)
	for range 400 {
		p.mutate()
	}
	read, write := io.Pipe()
	cut := errors.New("the link is cut")
	require.NoError(t, read.CloseWithError(cut))
	s, err := send.New(p, write, send.Options{})
	require.NoError(t, err)
	_, err = s.Round(context.Background())
	require.ErrorIs(t, err, cut)
}

func TestMorePagesThanTheTargetKeepsAreRefused(t *testing.T) {
	p := newPod(1, true)
	for range 400 {
		p.mutate()
	}
	s, err := send.New(p, io.Discard, send.Options{MaxSlot: 100})
	require.NoError(t, err)
	_, err = s.Round(context.Background())
	require.ErrorContains(t, err, "more different pages than the target keeps")
}

func TestAPageThatIsNotThereThoughThePodStandsStillFailsTheMove(t *testing.T) {
	p := newPod(1, true)
	p.restless = false
	for range 100 {
		p.mutate()
	}
	p.frozen = true
	s, err := send.New(vanishing{p}, io.Discard, send.Options{})
	require.NoError(t, err)
	_, _, err = s.Final(context.Background())
	require.ErrorContains(t, err, "isn't there, though the pod stands still")
}

// vanishing is a pod whose scanned pages can't be read.
type vanishing struct{ *pod }

func (vanishing) Read(pager.Run, []byte) (int, error) { return 0, nil }

// writerFunc adapts a function to io.Writer.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestUnsentShrinksDuringARound(t *testing.T) {
	const size = 32 << 20
	p, heap := newPod(1, true), pages{}
	p.restless = false
	for n := range uint64(size / pager.PageSize) {
		heap[n] = p.random()
	}
	p.begin(pager.Space{Container: "main", Pid: 99}, heap)
	var s *send.Sender
	var seen []int64
	s, err := send.New(p, writerFunc(func(b []byte) (int, error) {
		seen = append(seen, s.Unsent())
		return len(b), nil
	}), send.Options{})
	require.NoError(t, err)
	_, err = s.Round(t.Context())
	require.NoError(t, err)
	require.Greater(t, slices.Max(seen), int64(size/2))
	require.True(t, slices.ContainsFunc(seen, func(n int64) bool { return n > 0 && n < size/2 }), seen)
	require.Zero(t, s.Unsent())
}
