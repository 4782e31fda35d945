package metrics

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

var (
	storeUsed      = gauge("drover_store_used_bytes", "Disk space that drover uses in stateDir, as of the last scan.", "kind")
	storeLimit     = gauge("drover_store_limit_bytes", "The node's diskLimit; 0 if it has none.")
	filesystemSize = gauge("drover_filesystem_size_bytes", "Size of the file system of stateDir or pageStore.dir.", "store")
	filesystemFree = gauge("drover_filesystem_free_bytes", "Free space on the file system of stateDir or pageStore.dir.", "store")
)

// After a scan of the store, the next waits for minScanPause, and for scanPauseFactor times its duration.
const (
	minScanPause    = time.Minute
	scanPauseFactor = 100
)

// storeCollector reads the node's disk usage.
type storeCollector struct {
	config  configs.Config
	from    Sources
	log     *slog.Logger
	sampler *sampler[storeScan]
}

type storeScan struct {
	usage api.DiskUsage
	err   error
	next  time.Time // when the next scan is due
}

func newStoreCollector(config configs.Config, from Sources, log *slog.Logger) *storeCollector {
	c := &storeCollector{config: config, from: from, log: log}
	c.sampler = newSampler(c.scan)
	return c
}

// scan measures the store if that is due. It does not start during a move of this node, whose disk and CPU it would share.
func (c *storeCollector) scan(ctx context.Context, previous *storeScan) *storeScan {
	moving := slices.ContainsFunc(c.from.Quorum.View().OpenMigrations(), func(m state.Migration) bool {
		return m.Source == c.config.Node || m.Target == c.config.Node
	})
	start := time.Now()
	if moving || previous != nil && start.Before(previous.next) {
		return previous
	}
	usage, err := c.from.Store.Usage(ctx)
	if err != nil && ctx.Err() == nil {
		c.log.Warn("could not measure the disk usage", "dir", c.config.StateDir, "err", err)
	}
	return &storeScan{usage: usage, err: err, next: time.Now().Add(max(minScanPause, scanPauseFactor*time.Since(start)))}
}

func (c *storeCollector) collect(s scrape) {
	s.add(storeLimit, float64(c.config.DiskLimit))
	for store, dir := range map[string]string{"state": c.config.StateDir, "pages": c.config.PageStore.Dir} {
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) == nil {
			s.add(filesystemSize, float64(fs.Blocks)*float64(fs.Bsize), store)
			s.add(filesystemFree, float64(fs.Bavail)*float64(fs.Bsize), store)
		}
	}
	scan := c.sampler.get(0)
	if scan == nil || scan.err != nil {
		return
	}
	u := scan.usage
	for kind, bytes := range map[string]int64{
		"images": u.Images, "pods": u.Pods, "kept": u.Kept, "standbys": u.Standbys, "checkpoints": u.Checkpoints, "other": u.Other,
	} {
		s.add(storeUsed, float64(bytes), kind)
	}
}
