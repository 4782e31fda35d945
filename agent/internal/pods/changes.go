package pods

import (
	"context"
	"slices"

	"github.com/fsnotify/fsnotify"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/task"
)

// watchExits signals each exit of a container until ctx ends.
func watchExits(ctx context.Context, dir string, changed *task.Signal) error {
	defer changed.Notify() // without a watch, each attempt stands in for it
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return err
	}
	defer w.Close()
	if err := w.Add(dir); err != nil {
		return err
	}
	changed.Notify() // for those before the watch
	for {
		select {
		case e := <-w.Events:
			if e.Has(fsnotify.Create) { // conmon renames the complete file into place
				changed.Notify()
			}
		case err := <-w.Errors:
			return err
		case <-ctx.Done():
			return nil
		}
	}
}

// watchOwn signals the commits that change what a node has to run or to report, until ctx ends. Pods that move count as absent, so that
// no loop takes CPU time from a move's pause.
func watchOwn(ctx context.Context, mesh cluster.State, node string, changed *task.Signal) {
	type duty struct {
		uid                      string
		epoch                    uint64
		stopped, deleting, ready bool
	}
	var known []duty
	task.Loop{Wake: task.On(mesh.Watch(ctx))}.Run(ctx, func(context.Context) error {
		var now []duty
		v := mesh.View()
		for _, p := range v.PodsAt(node) {
			if p.Migration == "" {
				now = append(now, duty{p.UID, p.Epoch, p.Stopped, p.Deleting, v.PodReady(p.UID)})
			}
		}
		if !slices.Equal(now, known) {
			known = now
			changed.Notify()
		}
		return nil
	})
}
