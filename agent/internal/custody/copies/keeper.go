package copies

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// retryDelay is how soon unfinished work is tried again.
const retryDelay = time.Second

// Keeper does what the mesh's records ask of this node's copies, and reports it.
type Keeper struct {
	Node     *node.Node
	Store    *Store
	Proposer *cluster.Proposer
	// TakeStandby moves a volume's files out of a standby's replica.
	TakeStandby func(ctx context.Context, standby, volume, to string) error
	Events      *events.Log
}

// Run works until ctx ends. The node must have caught up with the mesh.
func (k *Keeper) Run(ctx context.Context) {
	var problems map[string]bool
	k.sweep()
	task.Loop{Wake: task.On(k.Proposer.Watch(ctx))}.RunTimed(ctx, func(ctx context.Context) (again time.Duration, _ error) {
		known := problems
		problems = map[string]bool{}
		for _, c := range k.Proposer.View().CopiesAt(k.Node.Name) {
			if c.Kept() && !c.Pending {
				continue
			}
			again = retryDelay
			if err := k.advance(ctx, c); err != nil && ctx.Err() == nil {
				problem := fmt.Sprintf("copy %s: %v", c.Name, err)
				if problems[problem] = true; !known[problem] {
					k.Events.Emit(events.Event{Type: events.Warning, Reason: "CopyFailed", Pod: c.Pod, Series: c.Name, Message: problem})
				}
			}
		}
		return again, nil
	})
}

// advance takes the next step for a copy, and reports it.
func (k *Keeper) advance(ctx context.Context, c state.Copy) (err error) {
	r := state.ReportCopy{Name: c.Name, Node: c.Node, Gone: true}
	switch left := c.Pending && c.Kind != state.CopyStandby; {
	case left && !exists(k.Store.dir(c)): // its pod is removed first
		return nil
	case left, c.Pending && !c.Deleting:
		r, err = k.settle(ctx, c)
	case c.Deleting:
		err = k.Store.remove(c)
	default:
		r.Became, err = c.Becomes, k.Store.install(ctx, c)
	}
	if err == nil {
		err = k.Proposer.Change(ctx, "reporting it", r)
	}
	k.sweep()
	return err
}

// settle completes a pending copy, and measures it.
func (k *Keeper) settle(ctx context.Context, c state.Copy) (state.ReportCopy, error) {
	r := state.ReportCopy{Name: c.Name, Node: c.Node}
	var err error
	if c.Kind == state.CopyStandby {
		err = k.Store.create(c, func(draft string) error {
			return k.TakeStandby(ctx, c.Standby.Checkpoint, c.Volume, filepath.Join(draft, dataDir))
		})
	}
	if r.Gone = errors.Is(err, checkpoint.ErrNotFound) && c.Becomes == ""; r.Gone { // a scrub has removed it
		return r, k.Store.remove(c)
	}
	if err == nil {
		r.Empty, err = k.Store.empty(c)
	}
	if err == nil {
		r.Bytes, _, err = disk.Usage(k.Store.dir(c))
	}
	return r, err
}

// sweep removes the directories of copies that have become volumes. One with files stays: its record may be lost in a restore.
func (k *Keeper) sweep() {
	root := k.Node.StatePath(node.CopiesDir)
	dirs, _ := os.ReadDir(root)
	for _, d := range dirs {
		if _, known := k.Proposer.View().Copy(strings.TrimSuffix(d.Name(), draftSuffix)); !known {
			_ = os.Remove(filepath.Join(root, d.Name()))
		}
	}
}
