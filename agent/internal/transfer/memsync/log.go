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
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
)

// Log writes the memory of a running pod to successive standbys. Each gets one generation, with the changes since the previous
// one. The pause therefore depends on how much the pod has just written, not on its total memory.
type Log struct {
	Omissions migrate.Omissions // the shared memory that CRIU omits, because the standby node can restore it from pages

	Containers []memory.Container
	Received   *send.Known // what an earlier agent has sent to the standby node; nil once Sender is set
	Sender     *Sender     // nil before the first generation
	Next       int         // the number of the next generation
	file       *os.File    // the generation being written
	Sum        migrate.Sum
	MaxPages   uint64 // the most pages that the pod has ever had; a restore needs space for that many
}

// Fits reports whether the log can continue with these containers. It can't if one has restarted, and so has new memory, or if
// the pod has shrunk by half.
func (l *Log) Fits(containers []memory.Container) bool {
	return l.Containers == nil || slices.Equal(l.Containers, containers) && l.Sum.Entries >= l.MaxPages/2
}

// Begin starts the next generation in a checkpoint's directory.
func (l *Log) Begin(ctx context.Context, s *Syncer, plan migrate.Plan, dir string) (err error) {
	dir = filepath.Join(dir, storage.MemoryDir)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if l.file, err = os.OpenFile(filepath.Join(dir, strconv.Itoa(l.Next)), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err != nil {
		return err
	}
	l.Next++
	pages := &disk.Writer{File: l.file, Reserve: checkpoint.Spare}
	if l.Sender != nil {
		l.Sender.Sender.Continue(pages)
		return nil
	}
	c, err := s.Driver.Layout(plan.Pod.UID)
	if err != nil {
		return err
	}
	l.Containers = Containers(c)
	l.Sender, err = s.open(ctx, plan, pages, l.Received)
	l.Received = nil
	return err
}

// Round writes the pages that have changed, while the pod runs.
func (l *Log) Round(ctx context.Context) error {
	if l.Sender.reader.Blind() {
		l.Sender.Watch()
	}
	_, err := l.Sender.Round(ctx)
	return err
}

// Final writes the remaining pages of the frozen pod, in parallel with its dump. It returns as soon as CRIU may read the pod's
// memory. wait waits for the rest.
func (l *Log) Final(ctx context.Context) (wait func() error, err error) {
	scanDone, done := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		l.Sum, err = l.Sender.Final(ctx, func() { close(scanDone) })
		l.MaxPages = max(l.MaxPages, l.Sum.Entries)
		done <- err
	}()
	select {
	case <-scanDone:
		return func() error { return <-done }, nil
	case err := <-done:
		return func() error { return nil }, err
	}
}

// Check verifies that the generation has every page that the dump lists but omits from its images. The pod must still be
// frozen.
func (l *Log) Check(images string) error {
	for _, c := range l.Containers {
		err := criu.Pagemaps(filepath.Join(images, c.Name), func(pid int, found []criu.Extent) error { return l.Sender.checkAdded(c.Name, pid, found) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the container has exited, and was not dumped
			return err
		}
	}
	return nil
}

// End finishes a generation. The pod may already be running again.
func (l *Log) End() error { return errors.Join(l.Sender.idle(), l.file.Close()) }

// Known returns the pages that the standby node has.
func (l *Log) Known() (send.Known, error) {
	if l.Received != nil {
		return *l.Received, nil
	}
	return l.Sender.Sender.Known()
}

// Close stops tracking the pod's memory.
func (l *Log) Close() error {
	if l.file != nil {
		_ = l.file.Close() // End may have closed it
	}
	if l.Sender == nil {
		return nil
	}
	return l.Sender.Close()
}
