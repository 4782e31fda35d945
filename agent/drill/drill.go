// Package drill injects faults at exact points: an agent configured for drills pauses at named points of a move until it is
// released. It is meant for labs and drills. An agent without a drill directory never pauses.
//
// A file in the directory arms the point of that name. An agent that reaches the point creates NAME.hit and waits until NAME is
// removed. Meanwhile the drill can inject any fault: kill the agent, cut a link, fill a disk. If it creates NAME.panic,
// the waiting goroutine removes that file and panics.
package drill

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Suffix ends the name of the file that shows that an agent has reached an armed point.
const Suffix = ".hit"

// pollInterval is how often a paused agent checks its point. Closing an inotify instance would take longer than this.
const pollInterval = 2 * time.Millisecond

// Points are the pause points of one agent. A nil *Points is never armed.
type Points struct {
	dir string
	log *slog.Logger
}

// Open returns the points in dir, or nil if dir is "". Anyone who can write there can pause the agent forever, so the directory
// must be owned by root and writable only by root.
func Open(dir string, log *slog.Logger) (*Points, error) {
	if dir == "" {
		return nil, nil
	}
	if !filepath.IsAbs(dir) {
		return nil, fmt.Errorf("the directory of drills %q is not an absolute path", dir)
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return nil, fmt.Errorf("opening the directory of drills: %w", err)
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !info.IsDir():
		return nil, fmt.Errorf("the directory of drills %s is none", dir)
	case !ok || owner.Uid != 0:
		return nil, fmt.Errorf("the directory of drills %s is not owned by root", dir)
	case info.Mode().Perm()&0o022 != 0:
		return nil, fmt.Errorf("the directory of drills %s may be written by others than root: chmod go-w it", dir)
	}
	log.Warn("this agent stops at the points of a drill", "dir", dir)
	return &Points{dir: dir, log: log}, nil
}

// Reach marks that the agent has reached a point. If the point is armed, Reach blocks until it is disarmed or ctx ends.
func (p *Points) Reach(ctx context.Context, point string) {
	if p == nil || !p.armed(point) {
		return
	}
	p.log.Warn("stopped at a point of a drill", "point", point)
	if err := os.WriteFile(filepath.Join(p.dir, point+Suffix), nil, 0o600); err != nil {
		p.log.Error("nobody hears that a point of a drill was reached", "point", point, "err", err)
		return
	}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for p.armed(point) {
		if os.Remove(filepath.Join(p.dir, point+".panic")) == nil {
			panic("a drill asked for a panic at " + point)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
	p.log.Warn("let go from a point of a drill", "point", point)
}

func (p *Points) armed(point string) bool {
	_, err := os.Lstat(filepath.Join(p.dir, point))
	return err == nil
}
