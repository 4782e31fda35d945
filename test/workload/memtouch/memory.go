package main

import (
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/drover-mesh/drover/test/workload/noise"
)

const pageSize = 4 << 10

// memory is pages of noise, and how often each was written.
type memory struct {
	pages
	next func() int

	mu          sync.Mutex
	generations []uint32
	pings       int64
	rate        float64 // pages a second
}

// pages are where the noise is.
type pages interface {
	write(page int, generation uint32) error
	holds(page int, generation uint32) bool
}

// mapping is memory outside Go's heap.
type mapping struct {
	bytes []byte
	seed  uint64
}

func (m mapping) page(i int) []byte { return m.bytes[i*pageSize : (i+1)*pageSize] }

func (m mapping) write(page int, generation uint32) error {
	noise.Put(m.page(page), m.seed, uint32(page), generation)
	return nil
}

func (m mapping) holds(page int, generation uint32) bool {
	return noise.Is(m.page(page), m.seed, uint32(page), generation)
}

// fill makes memory of a kind, or that many files in the directory that kind is.
func fill(kind string, size int64, files int, seed uint64) (*memory, error) {
	if size < pageSize || size/pageSize < int64(files) {
		return nil, fmt.Errorf("%d bytes: want a page of %d or more, in each file", size, pageSize)
	}
	m := &memory{generations: make([]uint32, size/pageSize)}
	if files > 0 {
		m.pages = newFiles(kind, len(m.generations), files, seed)
	} else {
		bytes, err := mapped(kind, len(m.generations)*pageSize)
		if err != nil {
			return nil, fmt.Errorf("mapping %d bytes in %s: %w", size, kind, err)
		}
		m.pages = mapping{bytes, seed}
	}
	for i := range m.generations {
		if err := m.write(i, 0); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// touch overwrites a page with its next generation.
func (m *memory) touch() {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := m.next()
	m.generations[i]++
	if err := m.write(i, m.generations[i]); err != nil {
		panic(err) // whoever is connected notices
	}
}

// verify counts the pages that don't hold their generation. Nothing is written meanwhile.
func (m *memory) verify() (checked, wrong int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, generation := range m.generations {
		checked++
		if !m.holds(i, generation) {
			wrong++
		}
	}
	return checked, wrong
}

func (m *memory) setRate(rate float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rate = rate
}

// overwrite touches pages at its share of the rate, for ever, as one of so many threads. What falls due while it can't run, as when it is frozen, is left out.
func (m *memory) overwrite(threads int, tick time.Duration) {
	if threads > 1 {
		runtime.LockOSThread()
	}
	last, owed := time.Now(), 0.0
	for now := range time.Tick(tick) {
		m.mu.Lock()
		rate := m.rate / float64(threads)
		m.mu.Unlock()
		owed += rate * min(now.Sub(last), 10*tick).Seconds()
		last = now
		for ; owed >= 1; owed-- {
			m.touch()
		}
	}
}
