package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
)

// memoryDir has the generation of a pod's memory in a checkpoint, by its number.
const memoryDir = "memory"

// pagedLog writes the memory of a running pod to its standbys: to each, as a generation, what has changed since the one before. So the pod
// stands still for what it has written in the last moment, however much memory it has.
type pagedLog struct {
	omits migrate.Omissions // of shared memory, as far as it can be restored from pages where they go

	of     []memory.Container
	known  *send.Known // what the other node has, by an agent before this one; until there is memory
	memory *leaving    // nil at first
	next   int         // the number of the next generation
	file   *os.File    // that is being written
	sum    migrate.Sum
	most   uint64 // pages that the pod ever had: who restores it needs room for those
}

// fits says whether it can go on with containers: those that were started anew since have other memory. It doesn't when the pod has shrunk by
// half, either.
func (g *pagedLog) fits(of []memory.Container) bool {
	return g.of == nil || slices.Equal(g.of, of) && g.sum.Entries >= g.most/2
}

// begin begins the next generation of a pod, in the directory of a checkpoint.
func (g *pagedLog) begin(ctx context.Context, s source, plan migrate.Plan, dir string) (err error) {
	dir = filepath.Join(dir, memoryDir)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if g.file, err = os.OpenFile(filepath.Join(dir, strconv.Itoa(g.next)), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err != nil {
		return err
	}
	g.next++
	pages := &sparing{file: g.file, spare: checkpoint.Spare}
	if g.memory != nil {
		g.memory.sender.Continue(pages)
		return nil
	}
	c, err := s.runtime.Checkpoint(plan.Pod.UID)
	if err != nil {
		return err
	}
	g.of = memoryOf(c)
	g.memory, err = s.openMemory(ctx, plan, pages, g.known)
	g.known = nil
	return err
}

// round writes what has changed, while the pod runs.
func (g *pagedLog) round(ctx context.Context) error {
	if g.memory.watch.Blind() {
		g.memory.Watch()
	}
	_, err := g.memory.Round(ctx)
	return err
}

// last writes the rest of it, beside the dump of the pod, which is frozen. It returns when CRIU may look at its memory; rest waits for the end.
func (g *pagedLog) last(ctx context.Context) (rest func() error, err error) {
	looked, done := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		g.sum, err = g.memory.Final(ctx, func() { close(looked) })
		g.most = max(g.most, g.sum.Entries)
		done <- err
	}()
	select {
	case <-looked:
		return func() error { return <-done }, nil
	case err := <-done:
		return func() error { return nil }, err
	}
}

// check makes sure that what the dump of the pod, which is still frozen, lists and has left out of its images is in the generation.
func (g *pagedLog) check(images string) error {
	for _, c := range g.of {
		err := criu.Pagemaps(filepath.Join(images, c.Name), func(pid int, found []criu.Extent) error { return g.memory.checkAdded(c.Name, pid, found) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // it has ended since, and was not dumped
			return err
		}
	}
	return nil
}

// end ends a generation. The pod goes on meanwhile.
func (g *pagedLog) end() error { return errors.Join(g.memory.rest(), g.file.Close()) }

// knows returns what the other node has.
func (g *pagedLog) knows() (send.Known, error) {
	if g.known != nil {
		return *g.known, nil
	}
	return g.memory.sender.Known()
}

func (g *pagedLog) close() error {
	if g.file != nil {
		_ = g.file.Close() // unless end has
	}
	if g.memory == nil {
		return nil
	}
	return g.memory.Close()
}
