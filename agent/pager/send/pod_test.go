package send_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/pager"
)

// hotPages of a space are changed much more often than the others.
const hotPages = 4

// pages are the pages of a space, by their numbers.
type pages map[uint64][]byte

// pod is a pod whose memory changes at random, also while it is read.
type pod struct {
	mu       sync.Mutex
	rng      *rand.Rand
	exact    bool // its scans know what was written
	restless bool // it writes while it is being read
	frozen   bool
	spaces   map[pager.Space]pages
	written  map[pager.Space]map[uint64]bool // since the last scan
	seen     map[pager.Space]map[uint64]bool // present at the last scan
	ended    map[pager.Space]bool            // since the last scan
	hidden   map[pager.Space]map[uint64]bool // can't be read for a while
	reads    int
}

func newPod(seed uint64, exact bool) *pod {
	p := &pod{
		rng: rand.New(rand.NewPCG(seed, 1)), exact: exact, restless: true, spaces: map[pager.Space]pages{},
		written: map[pager.Space]map[uint64]bool{}, seen: map[pager.Space]map[uint64]bool{},
		ended: map[pager.Space]bool{}, hidden: map[pager.Space]map[uint64]bool{},
	}
	for pid := range 3 {
		hot := pages{}
		for n := range uint64(hotPages) {
			hot[n] = p.content()
		}
		p.begin(pager.Space{Container: "main", Pid: pid + 1}, hot)
	}
	return p
}

func (p *pod) begin(s pager.Space, of pages) {
	p.spaces[s], p.written[s], p.hidden[s] = of, map[uint64]bool{}, map[uint64]bool{}
	for n := range of {
		p.written[s][n] = true
	}
}

// some returns a space of the pod.
func (p *pod) some() pager.Space {
	var all []pager.Space
	for s := range p.spaces {
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b pager.Space) int { return a.Pid - b.Pid })
	return all[p.rng.IntN(len(all))]
}

// page returns the number of a page of s, if it has any.
func (p *pod) page(s pager.Space) (uint64, bool) {
	for range 20 {
		if n := p.rng.Uint64N(4096); p.spaces[s][n] != nil {
			return n, true
		}
	}
	for n := range p.spaces[s] {
		return n, true
	}
	return 0, false
}

func sorted[V any](of map[uint64]V) []uint64 {
	all := make([]uint64, 0, len(of))
	for n := range of {
		all = append(all, n)
	}
	slices.Sort(all)
	return all
}

// mutate does something to the memory.
func (p *pod) mutate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step()
}

func (p *pod) step() {
	s := p.some()
	n, some := p.page(s)
	switch kind := p.rng.IntN(60); {
	case kind < 4 || !some: // maps memory, some of it zero
		start := p.rng.Uint64N(4096)
		for i := range p.rng.Uint64N(200) {
			if p.spaces[s][start+i] == nil {
				p.write(s, start+i, p.content())
			}
		}
	case kind < 6: // unmaps some
		for i := range p.rng.Uint64N(150) {
			delete(p.spaces[s], n+i)
			delete(p.written[s], n+i)
		}
	case kind < 7: // forks
		if child := (pager.Space{Container: "main", Pid: 1 + p.rng.IntN(9)}); p.spaces[child] == nil {
			of := pages{}
			for n, content := range p.spaces[s] {
				of[n] = bytes.Clone(content)
			}
			p.begin(child, of)
		}
	case kind < 8: // exits
		if len(p.spaces) > 2 {
			delete(p.spaces, s)
			delete(p.written, s)
			p.ended[s] = true
		}
	case kind < 12: // copies a page
		if to, some := p.page(s); some {
			p.write(s, to, bytes.Clone(p.spaces[s][n]))
		}
	case kind < 16:
		p.write(s, n, make([]byte, pager.PageSize))
	case kind < 20: // rewrites the same content
		p.write(s, n, p.spaces[s][n])
	case kind < 23 && p.exact: // hides a page until the next scan
		p.hidden[s][n] = true
	case kind < 35:
		p.write(s, n, p.content())
	default: // changes a little, mostly of the same few pages
		if hot := p.rng.Uint64N(hotPages); p.spaces[s][hot] != nil {
			n = hot
		}
		content := bytes.Clone(p.spaces[s][n])
		at := p.rng.IntN(pager.PageSize)
		for i := at; i < min(at+p.rng.IntN(200), pager.PageSize); i++ {
			content[i] = byte(p.rng.Uint32())
		}
		p.write(s, n, content)
	}
}

func (p *pod) write(s pager.Space, n uint64, content []byte) {
	p.spaces[s][n] = content
	p.written[s][n] = true
}

// content returns a page that is zero, one of a few fixed pages, text or random.
func (p *pod) content() []byte {
	b := make([]byte, pager.PageSize)
	switch p.rng.IntN(5) {
	case 0:
	case 1:
		b = bytes.Repeat([]byte{byte(p.rng.IntN(3))}, len(b))
	case 2:
		for i := range b {
			b[i] = "drover: "[p.rng.IntN(8)]
		}
	default:
		return p.random()
	}
	return b
}

func (p *pod) random() []byte {
	b := make([]byte, pager.PageSize)
	for i := 0; i < len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], p.rng.Uint64())
	}
	return b
}

func (p *pod) Scan(context.Context) (pager.Scan, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	scan := pager.Scan{Exact: p.exact}
	for s := range p.ended {
		scan.Ended = append(scan.Ended, s)
		delete(p.seen, s)
	}
	p.ended = map[pager.Space]bool{}
	for s, of := range p.spaces {
		for n := range p.seen[s] {
			if of[n] == nil {
				scan.Freed = append(scan.Freed, pager.Run{Space: s, Start: n * pager.PageSize, Pages: 1})
			}
		}
		p.seen[s] = map[uint64]bool{}
		for _, n := range sorted(of) {
			p.seen[s][n] = true
			scan.Present++
			if p.exact && !p.written[s][n] {
				continue
			}
			if k := len(scan.Written) - 1; k >= 0 && scan.Written[k].Space == s && scan.Written[k].End() == n*pager.PageSize {
				scan.Written[k].Pages++
				continue
			}
			scan.Written = append(scan.Written, pager.Run{Space: s, Start: n * pager.PageSize, Pages: 1})
		}
		p.written[s] = map[uint64]bool{}
	}
	return scan, nil
}

// Read reads page by page during concurrent writes, as the kernel does. Hidden pages reappear later.
func (p *pod) Read(r pager.Run, into []byte) (int, error) {
	done := 0
	for ; done < r.Pages; done++ {
		n := r.Start/pager.PageSize + uint64(done)
		p.mu.Lock()
		p.reads++
		if p.restless && !p.frozen && p.reads%16 == 0 {
			p.step()
		}
		content := p.spaces[r.Space][n]
		if content == nil || (p.hidden[r.Space][n] && !p.frozen) {
			delete(p.hidden[r.Space], n)
			p.mu.Unlock()
			break
		}
		half := pager.PageSize / 2
		copy(into[done*pager.PageSize:], content[:half])
		if p.restless && !p.frozen && p.reads%50 == 0 { // torn
			p.write(r.Space, n, p.content())
			content = p.spaces[r.Space][n]
		}
		copy(into[done*pager.PageSize+half:], content[half:])
		p.mu.Unlock()
	}
	return done * pager.PageSize, nil
}
