package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// A quota is the diskLimit of a node, and what is known of how much of it is used. To count that takes a look at each file, so between two counts
// all that the disk fills by is taken for drover's: that is one system call, and nobody who writes has to tell. Only who seems not to fit
// waits for a count.
type quota struct {
	limit int64 // bytes; 0 is none

	counting sync.Mutex // held by who counts

	mu    sync.Mutex
	last  census
	free  int64 // bytes on the disk at the last look
	grown int64 // by how much that has shrunk from look to look since the last count
}

// A census is a count of what drover's files take.
type census struct {
	used, free int64
	ended      time.Time // zero before the first
	took       time.Duration
}

const (
	// briefCount is how long a count may take that is made whenever somebody wants one.
	briefCount = sweepEvery / restUnasked
	// A longer one is made anew after so many times what it took: for who seems not to fit, and for nobody.
	restAsked, restUnasked = 10, 100
)

// overLimitError says that something doesn't fit into the diskLimit of a node.
type overLimitError struct {
	node, what        string
	limit, used, need int64
}

func (e *overLimitError) Error() string {
	taken := fmt.Sprintf("drover's files on %s take %d MiB, and its diskLimit is %v", e.node, e.used>>20, configs.Size(e.limit))
	if e.need == 0 {
		return taken + ": no room is left for " + e.what
	}
	return fmt.Sprintf("%s: no room for the %d MiB of %s", taken, (e.need+1<<20-1)>>20, e.what)
}

func (e *overLimitError) cure() string {
	return "remove some of what drover volume df --node " + e.node + " shows, or raise diskLimit in its agent's configuration"
}

// told is how somebody hears of it who wanted something.
func (e *overLimitError) told(what string) error {
	return api.Errorf(api.FailedPrecondition, what, "%w", e).WithCure(e.cure())
}

// withinLimit makes room in the quota for so many bytes more, of what is dispensable, or returns an [overLimitError]. With 0 it is for what is being written.
func (h *host) withinLimit(ctx context.Context, need int64, what string) error {
	limit := h.quota.limit
	if limit == 0 {
		return nil
	}
	free, err := freeBytes(h.stateDir)
	if err != nil {
		return err
	}
	if most, known := h.quota.atMost(free); known && most+need <= limit {
		return nil
	}
	used, err := h.used(ctx, restAsked)
	if err == nil && used+need > limit {
		used, err = h.giveWay(ctx, used, need)
	}
	if err == nil && used+need > limit {
		err = &overLimitError{h.node, what, limit, used, need}
	}
	return err
}

// giveWay removes what is dispensable until so many bytes more fit, and says how many are used then. Nothing goes for what wouldn't fit anyway.
func (h *host) giveWay(ctx context.Context, used, need int64) (int64, error) {
	over := used + need - h.quota.limit
	freed, err := h.kept.shed(ctx, "diskLimit", func(dispensable int64) int64 {
		if need > 0 && dispensable < over {
			return 0
		}
		return over
	})
	if err != nil || freed == 0 {
		return used, err
	}
	return h.used(ctx, restAsked)
}

// keepQuota counts now and then, and has what is dispensable give way to pods that grow, until ctx ends.
func (h *host) keepQuota(ctx context.Context) {
	for was := false; h.quota.limit > 0; {
		used, err := h.used(ctx, restUnasked)
		if err == nil && used > h.quota.limit {
			used, err = h.giveWay(ctx, used, 0)
		}
		if err != nil && ctx.Err() == nil {
			h.log.Error("keeping the diskLimit", "err", err)
		}
		over := used > h.quota.limit
		if over && !was {
			h.log.Warn("this node is over its diskLimit: its pods go on, but it takes no moves, standbys, checkpoints and images", "used", used, "limit", h.quota.limit)
		}
		if was = over; !wait(ctx, sweepEvery) {
			return
		}
	}
}

// atMost is how much may be used now that so many bytes are free on the disk.
func (q *quota) atMost(free int64) (bytes int64, known bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.grown += max(q.free-free, 0)
	q.free = free
	return q.last.used + q.grown, !q.last.ended.IsZero()
}

// used counts what drover's files take. If that was long, and hasn't rested for so many times as long, it goes by what the disk has done since.
func (h *host) used(ctx context.Context, rest time.Duration) (int64, error) {
	q := &h.quota
	q.counting.Lock()
	defer q.counting.Unlock()
	free, err := freeBytes(h.stateDir)
	if err != nil {
		return 0, err
	}
	if c := q.last; c.took > briefCount && time.Since(c.ended) < rest*c.took {
		return c.used + c.free - free, nil
	}
	begun := time.Now()
	u, err := h.usage(ctx)
	if err != nil {
		return 0, fmt.Errorf("counting what is in %s: %w", h.stateDir, err)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last = census{used: u.Used, free: free, ended: time.Now(), took: time.Since(begun)}
	q.free, q.grown = free, 0 // what was written meanwhile may have been missed
	return u.Used, nil
}

// withinLimit makes room in the quota for a standby, and for its replica to grow to so many bytes of files.
func (r *replicas) withinLimit(ctx context.Context, c checkpoint.Checkpoint, files int64) error {
	if r.host.quota.limit == 0 || r.host.speaksThrough(c.Pod) {
		return nil
	}
	had, err := r.had(c)
	if err != nil {
		return err
	}
	return r.host.withinLimit(ctx, r.host.checkpoints.Lacks(c)+max(files-had, 0), "the standby")
}

// had is how many bytes of a replica give way to a standby. The one that it continues tells, without a look at each file.
func (r *replicas) had(c checkpoint.Checkpoint) (int64, error) {
	var before migrate.Facts
	if since, err := r.host.checkpoints.Get(c.Since); err == nil && json.Unmarshal(since.Needs, &before) == nil {
		return before.UpperBytes, nil
	}
	bytes, _, err := diskUsage(filepath.Join(r.dir, c.Pod.UID))
	return bytes, err
}

// speaksThrough says whether a pod's answers wait for the standby that this node has of it. No limit may hold that up.
func (h *host) speaksThrough(p state.Pod) bool { return p.CommitsOutput() && p.Standby.Node == h.node }

// metered is what is being written to the disk as it is read: how much its sender has said that it would be binds nobody.
type metered struct {
	r      io.Reader
	room   func() error
	all    int64 // bytes
	unseen int   // of them, since room was asked
	err    error
}

func (m *metered) Read(p []byte) (int, error) {
	if m.err == nil && m.unseen >= lookAfter {
		m.unseen, m.err = 0, m.room()
	}
	if m.err != nil {
		return 0, m.err
	}
	n, err := m.r.Read(p)
	m.count(n)
	return n, err
}

// count notes that so many bytes are written.
func (m *metered) count(n int) { m.all, m.unseen = m.all+int64(n), m.unseen+n }
