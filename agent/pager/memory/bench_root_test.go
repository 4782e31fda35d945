//go:build root

package memory

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

const gib = 1 << 30 / pager.PageSize

// fill gives a program 1 GiB of incompressible memory.
func (p *program) fill() uint64 {
	p.t.Helper()
	a := p.do("map %d", gib)
	p.do("random %d %d 1", a, gib)
	return a
}

// readAll reads all runs with the given number of threads and returns the number of pages.
func readAll(b testing.TB, m *Memory, list []pager.Run, threads int) int {
	b.Helper()
	const chunk = 1 << 20 / pager.PageSize
	todo := make(chan pager.Run, 2*threads)
	var all sync.WaitGroup
	var mu sync.Mutex
	pages := 0
	for range threads {
		all.Go(func() {
			into := make([]byte, chunk*pager.PageSize)
			for r := range todo {
				n, err := m.Read(r, into)
				mu.Lock()
				pages += n / pager.PageSize
				mu.Unlock()
				if err != nil {
					b.Error(err)
				}
			}
		})
	}
	for _, r := range list {
		for ; r.Pages > chunk; r.Start, r.Pages = r.Start+chunk*pager.PageSize, r.Pages-chunk {
			todo <- pager.Run{Space: r.Space, Start: r.Start, Pages: chunk}
		}
		todo <- r
	}
	close(todo)
	all.Wait()
	return pages
}

// cpuTime returns the CPU time of this process, which other load on the machine barely affects.
func cpuTime(b *testing.B) time.Duration {
	var t unix.Timespec
	require.NoError(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t))
	return time.Duration(t.Nano())
}

// BenchmarkFrozen measures the CPU time for a frozen pod of 1 GiB, excluding hashing. Hash tracking reads everything; write
// protection reads only the written pages.
func BenchmarkFrozen(b *testing.B) {
	for _, how := range []Tracking{Hash, WriteProtect} {
		for _, dirty := range []int{0, gib / 100, gib / 10} {
			b.Run(string(how)+"/"+map[int]string{0: "clean", gib / 100: "1%", gib / 10: "10%"}[dirty], func(b *testing.B) {
				p := start(b)
				a := p.fill()
				m := p.open(how)
				scan(b, m)
				var scanned, read, released time.Duration
				for b.Loop() {
					b.StopTimer()
					if dirty > 0 {
						for i := range dirty {
							at := a + uint64(i*7919%gib)*pager.PageSize
							p.tell("set %d 1 %d", at, i)
							if i%100 == 99 || i == dirty-1 {
								for range i%100 + 1 {
									p.answer()
								}
							}
						}
					}
					freeze(b, m, p.cgroup)
					b.StartTimer()
					began := cpuTime(b)
					found := scan(b, m)
					scanned += cpuTime(b) - began
					began = cpuTime(b)
					readAll(b, m, found.Written, 1)
					read += cpuTime(b) - began
					b.StopTimer()
					thaw(b, p.cgroup)
					b.StartTimer()
				}
				freeze(b, m, p.cgroup)
				began := cpuTime(b)
				require.NoError(b, m.Rest())
				released = cpuTime(b) - began
				ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
				b.ReportMetric(ms(scanned)/float64(b.N), "scan-ms/GiB")
				b.ReportMetric(ms(read)/float64(b.N), "read-ms/GiB")
				b.ReportMetric(ms(released), "release-ms/GiB")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// BenchmarkWriter measures how much scanning slows a program that only overwrites random KiB blocks in 1 GiB.
func BenchmarkWriter(b *testing.B) {
	const ms = 4000
	p := start(b)
	a := p.fill()
	for _, c := range []struct {
		name  string
		how   Tracking
		every time.Duration
		read  bool
	}{
		{"alone", "", 0, false},
		{"write-protect every 1s", WriteProtect, time.Second, false},
		{"write-protect every 300ms", WriteProtect, 300 * time.Millisecond, false},
		{"write-protect every 100ms", WriteProtect, 100 * time.Millisecond, false},
		{"read over and over", Hash, time.Millisecond, true},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				p.tell("saturate %d %d %d", a, gib, ms)
				if c.how != "" {
					m := p.open(c.how)
					end := time.Now().Add(ms * time.Millisecond)
					for ticker := time.NewTicker(c.every); time.Now().Before(end); <-ticker.C {
						found := scan(b, m)
						if c.read {
							readAll(b, m, found.Written[:1], 1)
						}
					}
					require.NoError(b, m.Close())
				}
				b.ReportMetric(float64(p.answer())/ms, "writes/ms")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
