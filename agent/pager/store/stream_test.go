package store

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/send"
)

// pod is the memory of a pod as the sender reads it. Pages are numbers, as in model.
type pod struct {
	rng     *rand.Rand
	pages   map[pager.Space]map[uint64]uint64
	written map[pager.Run]bool // of one page each
	freed   map[pager.Run]bool
	ended   map[pager.Space]bool
}

func newPod(seed uint64) *pod {
	p := &pod{rng: rand.New(rand.NewPCG(seed, 3)), pages: map[pager.Space]map[uint64]uint64{}}
	p.forget()
	return p
}

func (p *pod) forget() {
	p.written, p.freed, p.ended = map[pager.Run]bool{}, map[pager.Run]bool{}, map[pager.Space]bool{}
}

func (p *pod) Scan(context.Context) (pager.Scan, error) {
	scan := pager.Scan{Exact: true}
	for s := range p.ended {
		scan.Ended = append(scan.Ended, s)
	}
	for r := range p.freed {
		scan.Freed = append(scan.Freed, r)
	}
	for r := range p.written {
		scan.Written = append(scan.Written, r)
	}
	for _, pages := range p.pages {
		scan.Present += len(pages)
	}
	p.forget()
	return scan, nil
}

func (p *pod) Read(r pager.Run, into []byte) (int, error) {
	n := 0
	for addr := r.Start; addr < r.End(); addr += pager.PageSize {
		content, ok := p.pages[r.Space][addr]
		if !ok {
			break
		}
		n += copy(into[n:], contentOf(content))
	}
	return n, nil
}

func (p *pod) Release() error { return nil }

// live changes the memory.
func (p *pod) live(steps int, spaces []pager.Space) {
	for range steps {
		s := spaces[p.rng.IntN(len(spaces))]
		if p.pages[s] == nil {
			p.pages[s] = map[uint64]uint64{}
		}
		addr := uint64(p.rng.IntN(500)) * pager.PageSize
		switch k := p.rng.IntN(100); {
		case k < 90:
			base := uint64(p.rng.IntN(300)) << 8
			for i := range uint64(p.rng.IntN(40)) {
				r := run(s, addr+i*pager.PageSize, 1)
				n := base + i<<8
				if old := p.pages[s][r.Start]; old != 0 && p.rng.IntN(2) == 0 {
					n = old ^ uint64(p.rng.IntN(256)) // changed a little
				}
				p.pages[s][r.Start] = n
				p.written[r] = true
				delete(p.freed, r)
			}
		case k < 98:
			for i := range uint64(p.rng.IntN(60)) {
				r := run(s, addr+i*pager.PageSize, 1)
				if _, there := p.pages[s][r.Start]; there {
					delete(p.pages[s], r.Start)
					delete(p.written, r)
					p.freed[r] = true
				}
			}
		default:
			delete(p.pages, s)
			p.ended[s] = true
			for _, changed := range []map[pager.Run]bool{p.written, p.freed} {
				for r := range changed {
					if r.Space == s {
						delete(changed, r)
					}
				}
			}
		}
	}
}

// TestSenderAndStore uses the real sender to transfer constantly changing memory along with images.
func TestSenderAndStore(t *testing.T) {
	spaces := manySpaces(6)
	seeds := uint64(6)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		p := newPod(seed)
		s := newStore(t, 64*mib)
		near, far := net.Pipe()
		received := make(chan error, 1)
		go func() {
			received <- s.Receive(context.Background(), far)
			far.Close()
		}()
		sender, err := send.New(p, near, send.Options{Seed: seed + 1})
		require.NoError(t, err)
		for range 4 {
			p.live(60, spaces)
			_, err := sender.Round(context.Background())
			require.NoError(t, err)
		}
		p.live(60, spaces)

		var image []byte // like an image of shared memory, with some pages that processes also have
		for _, pages := range p.pages {
			for _, n := range pages {
				image = append(image, contentOf(n)...)
			}
		}
		image = append(image, "a piece of its own"...)
		images := make(chan error, 2)
		reads, writes := io.Pipe()
		go func() {
			_, _, err := sender.Image(context.Background(), bytes.NewReader(image), writes)
			images <- errors.Join(err, writes.Close())
		}()
		var got bytes.Buffer
		go func() {
			_, _, err := s.Image(reads, &got)
			images <- err
		}()
		var sum batch.Sum
		if seed%2 == 0 {
			_, sum, err = sender.Final(context.Background())
		} else {
			_, sum, err = sender.Absent(context.Background())
		}
		require.NoError(t, err)
		require.NoError(t, <-images)
		require.NoError(t, <-images)
		require.True(t, bytes.Equal(image, got.Bytes()))
		require.NoError(t, near.Close())
		require.NoError(t, <-received)

		o := sealed(t, s, sum)
		pull(t, o, p)
		for space, pages := range p.pages {
			agree(t, o, o.View(space), withoutZeros(pages))
		}
	}
}

// pull fetches the absent pages, as an agent does after a resume.
func pull(t *testing.T, o *Sealed, p *pod) {
	for _, space := range o.Spaces() {
		for {
			piece, ok := o.View(space).nextAbsent(0, 16)
			if !ok {
				break
			}
			content := make([]byte, piece.Pages*pager.PageSize)
			n, err := p.Read(run(space, piece.Start, piece.Pages), content)
			require.NoError(t, err)
			require.Equal(t, len(content), n)
			require.NoError(t, o.Put(space, piece.Start, content))
		}
	}
	require.Zero(t, o.Absent())
}
