package agent

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// continuing is a source whose pods may have a standby where they go: then only what has changed since crosses of their memory.
type continuing struct {
	source
	standbys *standbys
	target   string
}

// Facts implements [migrate.Source].
func (c continuing) Facts(ctx context.Context, p state.Pod) (migrate.Facts, error) {
	f, err := c.source.Facts(ctx, p)
	if err == nil && p.Standby != nil && p.Standby.Node == c.target {
		var omits migrate.Omissions
		if f.Standby, omits = c.standbys.last(ctx, p.UID); f.Standby != "" { // what is continued is looked at as it was
			f.HugePages, f.SegmentPages = f.HugePages && omits.HugePages, f.SegmentPages && omits.SegmentPages
		}
	}
	return f, err
}

// Memory implements [migrate.Source].
func (c continuing) Memory(ctx context.Context, p migrate.Plan, pages io.Writer) (migrate.Memory, error) {
	if p.Standby == "" {
		return c.source.Memory(ctx, p, pages)
	}
	l, err := c.standbys.take(p.Pod.UID, p.Standby)
	if err != nil {
		return nil, err
	}
	l.sender.Continue(pages)
	return l, nil
}

// last is the latest standby of a pod that is about to move, if its memory can be continued, and "" otherwise. A renewal that is on its way is
// waited for: that takes no longer than to send as much once more. omits is that of its [pagedLog].
func (x *standbys) last(ctx context.Context, uid string) (name string, omits migrate.Omissions) {
	ctx, cancel := context.WithTimeout(ctx, standbyPatience)
	defer cancel()
	for {
		x.mu.Lock()
		r := x.renewals[uid]
		if r == nil || !r.going {
			defer x.mu.Unlock()
			if r == nil || r.lineage == nil || r.lineage.owed || r.lineage.memory == nil || r.lineage.memory.memory == nil {
				return "", omits
			}
			if c, err := x.pods.runtime.Checkpoint(uid); err != nil || !r.lineage.memory.fits(memoryOf(c)) {
				return "", omits
			}
			return r.lineage.last.Name, r.lineage.memory.omits
		}
		x.mu.Unlock()
		select {
		case <-time.After(notBefore):
		case <-ctx.Done():
			return "", omits
		}
	}
}

// take gives the memory of a pod away that continues a standby. The next one begins anew.
func (x *standbys) take(uid, standby string) (*leaving, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.renewals[uid]
	if r == nil || r.going || r.lineage == nil || r.lineage.last.Name != standby {
		return nil, fmt.Errorf("standby %s isn't the latest any more", standby)
	}
	l := r.lineage.memory.memory
	r.lineage.memory = nil
	x.endLineage(r)
	return l, nil
}
