package fill

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// scattered is a space from address 0 on. Each byte of a slot is its number.
type scattered []struct {
	slot            pager.Slot
	pending, absent bool
}

func (s scattered) Lookup(addr uint64) (pager.Slot, bool) {
	return s[addr/pager.PageSize].slot, s[addr/pager.PageSize].pending
}

func (s scattered) Next(addr uint64, limit int) (piece store.Piece, ok bool) {
	for i := int(addr / pager.PageSize); i < len(s) && piece.Pages < limit; i++ {
		switch ready := s[i].pending && !s[i].absent; {
		case ready && !ok:
			piece, ok = store.Piece{Start: uint64(i) * pager.PageSize, Slot: s[i].slot, Pages: 1}, true
		case ready && s[i].slot == s[i-1].slot+1:
			piece.Pages++
		case ok:
			return piece, true
		}
	}
	return piece, ok
}

func (scattered) Read(first pager.Slot, into []byte) error {
	for i := range into {
		into[i] = byte(int(first) + i/pager.PageSize)
	}
	return nil
}

func TestOnlyWholePagesAreFilledFromTheirParts(t *testing.T) {
	const pages = 12
	for seed := range uint64(100) {
		random, n := rand.New(rand.NewPCG(seed, 0)), []int{1, 4}[seed%2]
		s, size := make(scattered, pages*n), n*pager.PageSize
		want, got := make([][]byte, pages), make([][]byte, pages)
		for page := range want {
			var content []byte
			pending, absent := false, false
			for i := page * n; i < (page+1)*n; i++ {
				s[i].slot, s[i].pending, s[i].absent = pager.Slot(1+i+100*(random.IntN(6)/5)), random.IntN(8) > 0, random.IntN(8) == 0
				value := byte(0)
				if s[i].pending {
					value, pending, absent = byte(s[i].slot), true, absent || s[i].absent
				}
				content = append(content, bytes.Repeat([]byte{value}, pager.PageSize)...)
			}
			if pending && !absent {
				want[page] = content
			}
		}
		for at, limit := uint64(0), 1+random.IntN(maxChunk); ; {
			piece, ok := nextPages(s, at, limit, n)
			if !ok {
				break
			}
			require.True(t, piece.Start >= at && int(piece.Start)%size == 0 && piece.Pages%n == 0 && 0 < piece.Pages && piece.Pages <= maxChunk, "seed %d: %+v", seed, piece)
			content := bytes.Repeat([]byte{0xff}, piece.Pages*pager.PageSize)
			require.NoError(t, gather(s, s, piece.Start, content))
			for at = piece.Start; len(content) > 0; at, content = at+uint64(size), content[size:] {
				got[int(at)/size] = content[:size]
			}
		}
		for page := range want {
			require.True(t, bytes.Equal(want[page], got[page]), "seed %d, page %d", seed, page)
		}
	}
}
