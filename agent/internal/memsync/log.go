package memsync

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
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
)

// Log writes the memory of a running pod to its standbys: to each, as a generation, what has changed since the one before. So the pod
// stands still for what it has written in the last moment, however much memory it has.
type Log struct {
	Omissions migrate.Omissions // of shared memory, as far as it can be restored from pages where they go

	Containers []memory.Container
	Received   *send.Known // what the other node has, by an agent before this one; until there is memory
	Sender     *Sender     // nil at first
	Next       int         // the number of the next generation
	file       *os.File    // that is being written
	Sum        migrate.Sum
	MaxPages   uint64 // pages that the pod ever had: who restores it needs room for those
}

// Fits says whether it can go on with containers: those that were started anew since have other memory. It doesn't when the pod has shrunk by
// half, either.
func (g *Log) Fits(of []memory.Container) bool {
	return g.Containers == nil || slices.Equal(g.Containers, of) && g.Sum.Entries >= g.MaxPages/2
}

// Begin begins the next generation of a pod, in the directory of a checkpoint.
func (g *Log) Begin(ctx context.Context, s *Syncer, plan migrate.Plan, dir string) (err error) {
	dir = filepath.Join(dir, storage.MemoryDir)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if g.file, err = os.OpenFile(filepath.Join(dir, strconv.Itoa(g.Next)), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err != nil {
		return err
	}
	g.Next++
	pages := &disk.Writer{File: g.file, Reserve: checkpoint.Spare}
	if g.Sender != nil {
		g.Sender.Sender.Continue(pages)
		return nil
	}
	c, err := s.Driver.Layout(plan.Pod.UID)
	if err != nil {
		return err
	}
	g.Containers = Containers(c)
	g.Sender, err = s.open(ctx, plan, pages, g.Received)
	g.Received = nil
	return err
}

// Round writes what has changed, while the pod runs.
func (g *Log) Round(ctx context.Context) error {
	if g.Sender.reader.Blind() {
		g.Sender.Watch()
	}
	_, err := g.Sender.Round(ctx)
	return err
}

// Final writes the rest of it, beside the dump of the pod, which is frozen. It returns when CRIU may look at its memory; rest waits for the end.
func (g *Log) Final(ctx context.Context) (rest func() error, err error) {
	looked, done := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		g.Sum, err = g.Sender.Final(ctx, func() { close(looked) })
		g.MaxPages = max(g.MaxPages, g.Sum.Entries)
		done <- err
	}()
	select {
	case <-looked:
		return func() error { return <-done }, nil
	case err := <-done:
		return func() error { return nil }, err
	}
}

// Check makes sure that what the dump of the pod, which is still frozen, lists and has left out of its images is in the generation.
func (g *Log) Check(images string) error {
	for _, c := range g.Containers {
		err := criu.Pagemaps(filepath.Join(images, c.Name), func(pid int, found []criu.Extent) error { return g.Sender.checkAdded(c.Name, pid, found) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // it has ended since, and was not dumped
			return err
		}
	}
	return nil
}

// End ends a generation. The pod goes on meanwhile.
func (g *Log) End() error { return errors.Join(g.Sender.idle(), g.file.Close()) }

// Known returns what the other node has.
func (g *Log) Known() (send.Known, error) {
	if g.Received != nil {
		return *g.Received, nil
	}
	return g.Sender.Sender.Known()
}

func (g *Log) Close() error {
	if g.file != nil {
		_ = g.file.Close() // unless end has
	}
	if g.Sender == nil {
		return nil
	}
	return g.Sender.Close()
}
