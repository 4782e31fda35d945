package storage

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// A Quota enforces a node's diskLimit.
//
// Measuring the usage means scanning every file. Between scans, the quota therefore counts all growth of the disk as drover's.
// That estimate costs one system call, and writers need not report anything. A caller waits for a scan only if its data does
// not fit the estimate.
type Quota struct {
	Node        *node.Node
	Cache       *Cache
	Checkpoints *checkpoint.Store
	Layers      *volumes.Store
	Log         *slog.Logger
	Limit       int64 // bytes; 0 means no limit

	scanning sync.Mutex // held during a scan

	mu    sync.Mutex
	last  scan
	free  int64 // free bytes on the disk at the last check
	grown int64 // the sum of all decreases of free since the last scan
}

// A scan is one measurement of drover's disk usage.
type scan struct {
	used, free int64
	ended      time.Time // zero before the first scan
	took       time.Duration
}

const (
	// A scan that takes no longer than quickScan is repeated whenever it is needed.
	quickScan = sweepEvery / pausePeriodic
	// A slower scan is repeated only after a multiple of its duration: one for Admit, and one for Run.
	pauseOnDemand, pausePeriodic = 10, 100
)

// OverLimitError means that data does not fit within a node's diskLimit.
type OverLimitError struct {
	node, what        string
	limit, used, need int64
	drill             bool // see FullFIFO
}

func (e *OverLimitError) Error() string {
	if e.drill {
		return "a drill has made the store of " + e.node + " full: no space is left for " + e.what
	}
	usage := fmt.Sprintf("drover's files on %s take %d MiB, and its diskLimit is %v", e.node, e.used>>20, configs.Size(e.limit))
	if e.need == 0 {
		return usage + ": no space is left for " + e.what
	}
	return fmt.Sprintf("%s: no space for the %d MiB of %s", usage, (e.need+1<<20-1)>>20, e.what)
}

// Fix tells the operator how to get below the limit.
func (e *OverLimitError) Fix() string {
	if e.drill {
		return "wait for the drill to end, or run drover drill halt"
	}
	return "remove some of what drover volume df --node " + e.node + " shows, or raise diskLimit in its agent's configuration"
}

// APIError converts e to an API error with a suggested fix. what describes the failed request.
func (e *OverLimitError) APIError(what string) error {
	return api.Errorf(api.FailedPrecondition, what, "%w", e).WithCure(e.Fix())
}

// Admit checks that need more bytes fit within the limit, and evicts cached data if necessary. It returns an [OverLimitError]
// if they don't fit. A need of 0 checks data that is already being written.
func (q *Quota) Admit(ctx context.Context, need int64, what string) error {
	limit := q.Limit
	if err := q.CheckDrill(what); err != nil || limit == 0 {
		return err
	}
	free, err := disk.Free(q.Node.StateDir)
	if err != nil {
		return err
	}
	if bound, known := q.estimate(free); known && bound+need <= limit {
		return nil
	}
	used, err := q.used(ctx, pauseOnDemand, limit-need)
	if err == nil && used+need > limit {
		used, err = q.evict(ctx, used, need)
	}
	if err == nil && used+need > limit {
		err = &OverLimitError{node: q.Node.Name, what: what, limit: limit, used: used, need: need}
	}
	return err
}

// evict removes cached data until need more bytes fit, and returns the new usage. It removes nothing if they would not fit
// anyway.
func (q *Quota) evict(ctx context.Context, used, need int64) (int64, error) {
	over := used + need - q.Limit
	freed, err := q.Cache.evictOldest(ctx, "diskLimit", func(evictable int64) int64 {
		if need > 0 && evictable < over {
			return 0
		}
		return over
	})
	if err != nil || freed == 0 {
		return used, err
	}
	return q.used(ctx, pauseOnDemand, q.Limit-need)
}

// Run scans periodically until ctx ends, and evicts cached data when pods have grown past the limit.
func (q *Quota) Run(ctx context.Context) {
	if q.Limit <= 0 {
		return
	}
	wasOver := false
	loop := task.Loop{Every: sweepEvery, Rest: sweepEvery, Failed: task.LogOnce(q.Log.Error, "could not enforce diskLimit")}
	loop.Run(ctx, func(ctx context.Context) error {
		used, err := q.used(ctx, pausePeriodic, q.Limit)
		if err == nil && used > q.Limit {
			used, err = q.evict(ctx, used, 0)
		}
		over := used > q.Limit
		if over && !wasOver {
			q.Log.Warn("this node is over its diskLimit: its pods keep running, but it refuses moves, standbys, checkpoints and images", "used", used, "limit", q.Limit)
		}
		wasOver = over
		return err
	})
}

// estimate returns an upper bound of the usage, given the disk's free bytes. known is false before the first scan.
func (q *Quota) estimate(free int64) (bytes int64, known bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.grown += max(q.free-free, 0)
	q.free = free
	return q.last.used + q.grown, !q.last.ended.IsZero()
}

// Used returns drover's disk usage. It does not repeat a slow scan at once.
func (q *Quota) Used(ctx context.Context) (int64, error) {
	return q.used(ctx, pauseOnDemand, math.MaxInt64)
}

// used scans drover's disk usage. If the last scan was slow and ended less than pause times its duration ago, used adds the
// disk's growth to that result instead. Freed space may be another program's, so it counts only after a scan: used scans at once
// if that space decides whether the usage is within allowed.
func (q *Quota) used(ctx context.Context, pause time.Duration, allowed int64) (int64, error) {
	q.scanning.Lock()
	defer q.scanning.Unlock()
	free, err := disk.Free(q.Node.StateDir)
	if err != nil {
		return 0, err
	}
	if c := q.last; c.took > quickScan && time.Since(c.ended) < pause*c.took {
		net := c.used + c.free - free
		if bound, _ := q.estimate(free); bound <= allowed || net > allowed {
			return max(net, c.used), nil
		}
	}
	start := time.Now()
	u, err := q.Usage(ctx)
	if err != nil {
		return 0, fmt.Errorf("measuring the disk usage of %s: %w", q.Node.StateDir, err)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last = scan{used: u.Used, free: free, ended: time.Now(), took: time.Since(start)}
	q.free, q.grown = free, 0 // the scan may have missed data written while it ran
	return u.Used, nil
}

// Exempt reports whether the pod's outgoing packets wait for its standby on this node. The limit must not block such a standby.
func (q *Quota) Exempt(p state.Pod) bool { return p.CommitsOutput() && p.Standby.Node == q.Node.Name }

func (q *Quota) admitLayers(ctx context.Context, bytes int64) error {
	return q.Admit(ctx, bytes, "the image")
}

// Usage breaks down the disk usage of the state directory. It excludes other disks, and file systems mounted for pods.
func (q *Quota) Usage(ctx context.Context) (u api.DiskUsage, err error) {
	own, err := disk.Of(q.Node.StateDir)
	if err != nil {
		return u, err
	}
	all, err := q.Checkpoints.List()
	if err != nil {
		return u, err
	}
	in := q.Node.StatePath
	standbys := []string{in(node.ReplicasDir)}
	for _, c := range all {
		if c.Standby {
			standbys = append(standbys, q.Checkpoints.Dir(c.Name))
		}
	}
	t := disk.NewTally(own.Device)
	for _, part := range []struct { // a nested directory must come before its parent
		bytes *int64
		dirs  []string
	}{
		{&u.Pods, []string{q.Layers.Roots(), in(node.EmptyDirs), in(node.NamedVolumes), in(node.CopiesDir), in(node.RuntimeDir), in(node.SleepDir)}},
		{&u.Images, []string{in(node.LayersDir)}},
		{&u.Kept, []string{in(node.CacheDir)}},
		{&u.Standbys, standbys},
		{&u.Checkpoints, []string{in(node.CheckpointsDir)}},
		{&u.Other, []string{q.Node.StateDir}},
	} {
		for _, dir := range part.dirs {
			if err := t.Add(ctx, dir); err != nil {
				return u, err
			}
		}
		*part.bytes, u.Used = t.Bytes()-u.Used, t.Bytes()
	}
	return u, nil
}
