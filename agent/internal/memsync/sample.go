package memsync

import (
	"context"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/state"
)

const (
	// samples is how many of a pod's pages are compared to learn how fast it writes: one in so many of them is seen that is
	// written in the time between.
	samples = 8192
	// sampleTime is how long a look at them takes. Those that have changed after hotTime already are written all the time, unless they are
	// no more than byChance.
	sampleTime = 500 * time.Millisecond
	hotTime    = 50 * time.Millisecond
	byChance   = 8
	// usualImages is the size of CRIU's images besides memory, in bytes.
	usualImages = 512 << 10
)

// Sample compares some of a pod's pages with what they were a moment before. It reads only: the pod notices nothing.
func (s *Syncer) Sample(ctx context.Context, p state.Pod) (converge.Look, error) {
	c, err := s.Driver.Layout(p.UID)
	if err != nil {
		return converge.Look{}, err
	}
	m, err := memory.Open(ctx, Containers(c), memory.Options{
		Tracking: memory.Hash, Apart: true, Huge: true, Files: memory.Files{Dirs: c.Tmpfs, Pick: SentAsPages},
		Segments: memory.Segments{Namespace: c.IPC, From: MinPagedSize}, Log: s.Log,
	})
	if err != nil {
		return converge.Look{}, err
	}
	defer m.Close()
	scan, err := m.Scan(ctx)
	if err != nil {
		return converge.Look{}, err
	}
	used, err := s.Driver.CPUTime(p.UID)
	if err != nil {
		return converge.Look{}, err
	}
	begun := time.Now()
	some, seed := sample(scan.Written, samples), maphash.MakeSeed()
	before, err := hashes(ctx, m, some, seed)
	if err != nil {
		return converge.Look{}, err
	}
	again := func(after time.Duration) ([]uint64, time.Duration, error) {
		if !task.Sleep(ctx, after-time.Since(begun)) {
			return nil, 0, context.Cause(ctx)
		}
		after = time.Since(begun)
		all, err := hashes(ctx, m, some, seed)
		return all, after, err
	}
	soon, within, err := again(hotTime)
	if err != nil {
		return converge.Look{}, err
	}
	after, over, err := again(sampleTime)
	if err != nil {
		return converge.Look{}, err
	}
	now, err := s.Driver.CPUTime(p.UID)
	if err != nil {
		return converge.Look{}, err
	}
	l := converge.Look{Over: over, Images: usualImages, Cores: (now - used).Seconds() / time.Since(begun).Seconds()}
	l.Present, l.Written = extrapolate(before, after, scan.Present)
	if _, hot := extrapolate(before, soon, scan.Present); hot*len(some) > byChance*scan.Present {
		l.Hot, l.Within = hot, within
	}
	l.Shared = sharedOf(some, after, scan.Present)
	return l, nil
}

// sharedOf says by a sample how many of all pages are in memory that processes can share, and aren't zero.
func sharedOf(some []pager.Run, hashes []uint64, all int) (shared int) {
	for i, r := range some {
		if r.Space.Apart() && hashes[i] != 0 {
			shared++
		}
	}
	return shared * all / max(len(some), 1)
}

// extrapolate says of all pages what holds for the sample: how many aren't zero, and how many of those were written.
func extrapolate(before, after []uint64, all int) (present, written int) {
	for i, h := range after {
		if h != 0 {
			present++
		}
		if h != before[i] {
			written++
		}
	}
	n := max(len(after), 1)
	return int(int64(present) * int64(all) / int64(n)), int(int64(written) * int64(all) / int64(n))
}

// sample is so many of the pages, or one less, evenly spread; all of them if there are no more.
func sample(of []pager.Run, n int) (some []pager.Run) {
	total := 0
	for _, r := range of {
		total += r.Pages
	}
	step := max(1, (total+n-1)/n)
	at := 0 // of the next one, from the start of the run
	for _, r := range of {
		for ; at < r.Pages; at += step {
			some = append(some, pager.Run{Space: r.Space, Start: r.Start + uint64(at)*pager.PageSize, Pages: 1})
		}
		at -= r.Pages
	}
	return some
}

// hashes are those of the pages' contents; 0 is a page of zeros, or none.
func hashes(ctx context.Context, m *memory.Memory, of []pager.Run, seed maphash.Seed) ([]uint64, error) {
	all, page := make([]uint64, len(of)), make([]byte, pager.PageSize)
	for i, r := range of {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		n, err := m.Read(r, page)
		if err != nil {
			return nil, fmt.Errorf("reading memory: %w", err)
		}
		if n == len(page) && [pager.PageSize]byte(page) != [pager.PageSize]byte{} {
			all[i] = maphash.Bytes(seed, page) | 1
		}
	}
	return all, nil
}
