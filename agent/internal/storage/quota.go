package storage

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// A Quota is the diskLimit of a node, and what is known of how much of it is used. To count that takes a look at each file, so between two counts
// all that the disk fills by is taken for drover's: that is one system call, and nobody who writes has to tell. Only who seems not to fit
// waits for a count.
type Quota struct {
	Node        *node.Node
	Cache       *Cache
	Checkpoints *checkpoint.Store
	Layers      *volumes.Store
	Log         *slog.Logger
	Limit       int64 // bytes; 0 is none

	scanning sync.Mutex // held by who counts

	mu    sync.Mutex
	last  scan
	free  int64 // bytes on the disk at the last look
	grown int64 // by how much that has shrunk from look to look since the last count
}

// A scan is a count of what drover's files take.
type scan struct {
	used, free int64
	ended      time.Time // zero before the first
	took       time.Duration
}

const (
	// quickScan is how long a count may take that is made whenever somebody wants one.
	quickScan = sweepEvery / pausePeriodic
	// A longer one is made anew after so many times what it took: for who seems not to fit, and for nobody.
	pauseOnDemand, pausePeriodic = 10, 100
)

// OverLimitError says that something doesn't fit into the diskLimit of a node.
type OverLimitError struct {
	node, what        string
	limit, used, need int64
}

func (e *OverLimitError) Error() string {
	taken := fmt.Sprintf("drover's files on %s take %d MiB, and its diskLimit is %v", e.node, e.used>>20, configs.Size(e.limit))
	if e.need == 0 {
		return taken + ": no room is left for " + e.what
	}
	return fmt.Sprintf("%s: no room for the %d MiB of %s", taken, (e.need+1<<20-1)>>20, e.what)
}

func (e *OverLimitError) Fix() string {
	return "remove some of what drover volume df --node " + e.node + " shows, or raise diskLimit in its agent's configuration"
}

// APIError is how somebody hears of it who wanted something.
func (e *OverLimitError) APIError(what string) error {
	return api.Errorf(api.FailedPrecondition, what, "%w", e).WithCure(e.Fix())
}

// Admit makes room in the quota for so many bytes more, of what is dispensable, or returns an [overLimitError]. With 0 it is for what is being written.
func (q *Quota) Admit(ctx context.Context, need int64, what string) error {
	limit := q.Limit
	if limit == 0 {
		return nil
	}
	free, err := disk.Free(q.Node.StateDir)
	if err != nil {
		return err
	}
	if most, known := q.atMost(free); known && most+need <= limit {
		return nil
	}
	used, err := q.used(ctx, pauseOnDemand)
	if err == nil && used+need > limit {
		used, err = q.evict(ctx, used, need)
	}
	if err == nil && used+need > limit {
		err = &OverLimitError{q.Node.Name, what, limit, used, need}
	}
	return err
}

// evict removes what is dispensable until so many bytes more fit, and says how many are used then. Nothing goes for what wouldn't fit anyway.
func (q *Quota) evict(ctx context.Context, used, need int64) (int64, error) {
	over := used + need - q.Limit
	freed, err := q.Cache.evictOldest(ctx, "diskLimit", func(dispensable int64) int64 {
		if need > 0 && dispensable < over {
			return 0
		}
		return over
	})
	if err != nil || freed == 0 {
		return used, err
	}
	return q.used(ctx, pauseOnDemand)
}

// Run counts now and then, and has what is dispensable give way to pods that grow, until ctx ends.
func (q *Quota) Run(ctx context.Context) {
	for was := false; q.Limit > 0; {
		used, err := q.used(ctx, pausePeriodic)
		if err == nil && used > q.Limit {
			used, err = q.evict(ctx, used, 0)
		}
		if err != nil && ctx.Err() == nil {
			q.Log.Error("keeping the diskLimit", "err", err)
		}
		over := used > q.Limit
		if over && !was {
			q.Log.Warn("this node is over its diskLimit: its pods go on, but it takes no moves, standbys, checkpoints and images", "used", used, "limit", q.Limit)
		}
		if was = over; !task.Sleep(ctx, sweepEvery) {
			return
		}
	}
}

// atMost is how much may be used now that so many bytes are free on the disk.
func (q *Quota) atMost(free int64) (bytes int64, known bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.grown += max(q.free-free, 0)
	q.free = free
	return q.last.used + q.grown, !q.last.ended.IsZero()
}

// used counts what drover's files take. If that was long, and hasn't rested for so many times as long, it goes by what the disk has done since.
func (q *Quota) used(ctx context.Context, rest time.Duration) (int64, error) {
	q.scanning.Lock()
	defer q.scanning.Unlock()
	free, err := disk.Free(q.Node.StateDir)
	if err != nil {
		return 0, err
	}
	if c := q.last; c.took > quickScan && time.Since(c.ended) < rest*c.took {
		return c.used + c.free - free, nil
	}
	begun := time.Now()
	u, err := q.Usage(ctx)
	if err != nil {
		return 0, fmt.Errorf("counting what is in %s: %w", q.Node.StateDir, err)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last = scan{used: u.Used, free: free, ended: time.Now(), took: time.Since(begun)}
	q.free, q.grown = free, 0 // what was written meanwhile may have been missed
	return u.Used, nil
}

// Exempt says whether a pod's answers wait for the standby that this node has of it. No limit may hold that up.
func (q *Quota) Exempt(p state.Pod) bool { return p.CommitsOutput() && p.Standby.Node == q.Node.Name }

func (q *Quota) admitLayers(ctx context.Context, bytes int64) error {
	return q.Admit(ctx, bytes, "the image")
}

// Usage is what takes the room in the state directory. What is on other disks doesn't count, nor what is mounted there for pods.
func (q *Quota) Usage(ctx context.Context) (u api.DiskUsage, err error) {
	own, err := disk.Of(q.Node.StateDir)
	if err != nil {
		return u, err
	}
	all, err := q.Checkpoints.List()
	if err != nil {
		return u, err
	}
	in := func(name string) string { return filepath.Join(q.Node.StateDir, name) }
	standbys := []string{in(node.ReplicasDir)}
	for _, c := range all {
		if c.Standby {
			standbys = append(standbys, q.Checkpoints.Dir(c.Name))
		}
	}
	t := disk.NewTally(own.Device)
	for _, part := range []struct { // what is within another comes before it
		bytes *int64
		dirs  []string
	}{
		{&u.Pods, []string{q.Layers.Roots(), in(node.EmptyDirs), in(node.NamedVolumes), in(node.RuntimeDir)}},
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
