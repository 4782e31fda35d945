package memsync

import (
	"context"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// samples is how many of a pod's pages are compared to estimate its dirty rate. The resolution is one in that many pages.
	samples = 8192
	// sampleTime is how long the sample is observed. Pages that have already changed after hotTime count as constantly written,
	// unless there are no more than byChance of them.
	sampleTime = 500 * time.Millisecond
	hotTime    = 50 * time.Millisecond
	byChance   = 8
)

// Sample estimates how fast a pod writes its memory, by hashing some pages repeatedly. It only reads, so the pod is unaffected.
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
	start := time.Now()
	picked, seed := sample(scan.Written, samples), maphash.MakeSeed()
	before, err := hashes(ctx, m, picked, seed)
	if err != nil {
		return converge.Look{}, err
	}
	rehash := func(after time.Duration) ([]uint64, time.Duration, error) {
		if !task.Sleep(ctx, after-time.Since(start)) {
			return nil, 0, context.Cause(ctx)
		}
		after = time.Since(start)
		all, err := hashes(ctx, m, picked, seed)
		return all, after, err
	}
	soon, within, err := rehash(hotTime)
	if err != nil {
		return converge.Look{}, err
	}
	after, over, err := rehash(sampleTime)
	if err != nil {
		return converge.Look{}, err
	}
	now, err := s.Driver.CPUTime(p.UID)
	if err != nil {
		return converge.Look{}, err
	}
	l := converge.Look{Over: over, Cores: (now - used).Seconds() / time.Since(start).Seconds()}
	l.Present, l.Written = extrapolate(before, after, scan.Present)
	if _, hot := extrapolate(before, soon, scan.Present); hot*len(picked) > byChance*scan.Present {
		l.Hot, l.Within = hot, within
	}
	l.Shared = sharedOf(picked, after, scan.Present)
	return l, nil
}

// sharedOf estimates from a sample how many of all pages are non-zero and in shareable memory.
func sharedOf(picked []pager.Run, hashes []uint64, all int) (shared int) {
	for i, r := range picked {
		if r.Space.Apart() && hashes[i] != 0 {
			shared++
		}
	}
	return shared * all / max(len(picked), 1)
}

// extrapolate estimates from a sample how many of all pages are non-zero, and how many were written.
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

// sample picks at most n evenly spread pages, or all pages if there are no more than n.
func sample(runs []pager.Run, n int) (picked []pager.Run) {
	total := 0
	for _, r := range runs {
		total += r.Pages
	}
	step := max(1, (total+n-1)/n)
	at := 0 // offset of the next pick in the current run
	for _, r := range runs {
		for ; at < r.Pages; at += step {
			picked = append(picked, pager.Run{Space: r.Space, Start: r.Start + uint64(at)*pager.PageSize, Pages: 1})
		}
		at -= r.Pages
	}
	return picked
}

// hashes returns a hash of each page. 0 stands for a zero or absent page.
func hashes(ctx context.Context, m *memory.Memory, runs []pager.Run, seed maphash.Seed) ([]uint64, error) {
	all, page := make([]uint64, len(runs)), make([]byte, pager.PageSize)
	for i, r := range runs {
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
