package idle

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/lab"
)

// Use is what one node uses.
type Use struct {
	CPUPercent float64 `json:"cpu_pct"`   // of one core, by the agent
	RSSBytes   int64   `json:"rss_bytes"` // of the agent
	// WANBytesPerSecond counts IP packets, in and out.
	WANBytesPerSecond float64 `json:"wan_bytes_per_second"`
}

type sample struct {
	pid   int
	cpu   time.Duration
	rss   int64
	bytes uint64
}

// Measure returns what each site uses in the next d.
func Measure(ctx context.Context, l *lab.Lab, d time.Duration) (map[string]Use, error) {
	start := time.Now()
	before, err := sampleAll(ctx, l)
	if err == nil {
		err = task.Pause(ctx, d-time.Since(start))
	}
	if err != nil {
		return nil, err
	}
	seconds, used := time.Since(start).Seconds(), map[string]Use{}
	after, err := sampleAll(ctx, l)
	for site, now := range after {
		was := before[site]
		if was.pid != now.pid {
			return nil, fmt.Errorf("the agent of %s has restarted", site)
		}
		used[site] = Use{100 * (now.cpu - was.cpu).Seconds() / seconds, now.rss, float64(now.bytes-was.bytes) / seconds}
	}
	return used, err
}

func sampleAll(ctx context.Context, l *lab.Lab) (map[string]sample, error) {
	links, err := l.WAN().Links(ctx)
	if err != nil {
		return nil, err
	}
	bytes, all := map[string]uint64{}, map[string]sample{}
	for _, link := range links {
		bytes[link.From] += link.Counters.Sent.Bytes
		bytes[link.To] += link.Counters.Delivered.Bytes
	}
	for _, site := range l.Sites() {
		s := sample{bytes: bytes[site.Name]}
		if s.pid, err = l.AgentPID(ctx, site.Name); err == nil {
			s.cpu, s.rss, err = processUse(s.pid)
		}
		if err != nil {
			return nil, fmt.Errorf("measuring the agent of %s: %w", site.Name, err)
		}
		all[site.Name] = s
	}
	return all, nil
}

func processUse(pid int) (cpu time.Duration, rss int64, err error) {
	var used unix.Timespec
	if err := unix.ClockGettime(^int32(pid)<<3|2, &used); err != nil { // as clock_getcpuclockid(3); /proc counts in steps of 10 ms
		return 0, 0, err
	}
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err == nil {
		_, err = fmt.Sscan(string(statm), new(int64), &rss)
	}
	return time.Duration(used.Nano()), rss * int64(os.Getpagesize()), err
}

func mean(used map[string]Use, counts func(node string) bool) (sum Use) {
	n := 0.0
	for node, u := range used {
		if counts(node) {
			sum, n = Use{sum.CPUPercent + u.CPUPercent, sum.RSSBytes + u.RSSBytes, sum.WANBytesPerSecond + u.WANBytesPerSecond}, n+1
		}
	}
	n = max(n, 1)
	return Use{sum.CPUPercent / n, sum.RSSBytes / int64(n), sum.WANBytesPerSecond / n}
}
