//go:build root

package criu

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// BenchmarkLazyDump measures what a pod's memory costs in a dump that leaves it out: the time from the freeze until
// others may read the processes, until the dump is complete and until CRIU has exited, and CRIU's CPU time.
func BenchmarkLazyDump(b *testing.B) {
	for _, mib := range []int{0, 112, 1024, 4096} {
		b.Run(fmt.Sprintf("%dMiB", mib), func(b *testing.B) {
			b.Setenv(ballastVariable, strconv.Itoa(mib))
			s, _ := newSites(b)
			s.lazy = true
			s.start(b)
			all := map[string][]time.Duration{}
			for b.Loop() {
				o := s.dump(b)
				d, err := StartDump(limited(b), o)
				require.NoError(b, err)
				require.NoError(b, s.freezer().Freeze(limited(b)))
				began := time.Now()
				note := func(what string) func() error {
					return func() error { all[what] = append(all[what], time.Since(began)); return nil }
				}
				require.NoError(b, d.Run(limited(b), note("held"), note("dumped")))
				require.NoError(b, note("gone")())
				of := d.criu.cmd.ProcessState
				all["cpu"] = append(all["cpu"], of.UserTime()+of.SystemTime())
				require.NoError(b, s.freezer().thaw())
			}
			report(b, all)
		})
	}
}

// BenchmarkSharedMemory measures what shared memory costs a dump and a restore, inside the images and outside.
func BenchmarkSharedMemory(b *testing.B) {
	for name, apart := range map[string]bool{"images": false, "apart": true} {
		b.Run(name, func(b *testing.B) {
			b.Setenv(sharedVariable, "512")
			from, to := newSites(b)
			from.lazy, to.lazy, from.apart, to.apart = true, true, apart, apart
			from.start(b)
			all := map[string][]time.Duration{}
			for b.Loop() {
				o := from.dump(b)
				d, err := StartDump(limited(b), o)
				require.NoError(b, err)
				require.NoError(b, from.freezer().Freeze(limited(b)))
				began := time.Now()
				require.NoError(b, d.Run(limited(b), from.mute, func() error {
					all["dump"] = append(all["dump"], time.Since(began))
					return from.pack()
				}))
				restore := to.prepare(b, from, o.Images)
				began = time.Now()
				r, err := StartRestore(limited(b), restore)
				require.NoError(b, err)
				require.NoError(b, r.Restored(limited(b)))
				all["restore"] = append(all["restore"], time.Since(began))
				from.end(b)
				to.attract(b)
				require.NoError(b, r.Resume(limited(b)))
				to.complete(b)
				from, to = to, from
			}
			report(b, all)
		})
	}
}

// report gives medians in milliseconds.
func report(b *testing.B, all map[string][]time.Duration) {
	for what, took := range all {
		slices.Sort(took)
		b.ReportMetric(float64(took[len(took)/2].Microseconds())/1000, what+"-ms")
	}
}
