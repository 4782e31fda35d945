package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
)

// dump is the dump of a pod: one of CRIU's for each container that runs, all of them at the same steps at the same time. None
// reads a socket before all of them hold their processes, and none lets go before all are done: what containers say to each
// other is in their images as it was at one moment.
type dump struct {
	parts    []*partDump
	images   chan migrate.Image
	overtake func() (done func()) // that of its host
	pack     func() error         // writes the images of what the containers share in memory
	unread   func()               // writes unreadImage if there is something, and sends it on last
	last     chan migrate.Image   // closed when all is dumped
	stop     context.CancelFunc   // ends the watch over the images
	ran      bool
	over     chan struct{} // closed when Run has ended
}

// partDump is the dump of one container.
type partDump struct {
	*criu.Dump
	container string
	dir       string
	watcher   *criu.Watcher
	finished  sync.Once
}

// Dump implements [migrate.Source].
func (s *Source) Dump(ctx context.Context, p migrate.Plan) (migrate.Dump, error) {
	return s.DumpTo(ctx, p, filepath.Join(s.Node.MoveDir(p.ID), "images"))
}

// DumpTo is Dump with images in that directory.
func (s *Source) DumpTo(ctx context.Context, p migrate.Plan, images string) (_ migrate.Dump, err error) {
	if err := s.MemSync.AwaitResident(ctx, p.Pod); err != nil {
		return nil, err
	}
	c, err := s.Driver.Layout(p.Pod.UID)
	if err != nil {
		return nil, err
	}
	if err := s.Driver.Deprioritize(p.Pod.UID); err != nil { // it would only take longer
		s.Log.Warn("pods go before the dump of one", "pod", p.Pod.Name, "err", err)
	}
	work := filepath.Join(s.Node.MoveDir(p.ID), "dump")
	if err := disk.EmptyDirs(images, work); err != nil {
		return nil, err
	}
	if holder, err := s.MemSync.SysVUser(p.Pod); err != nil {
		return nil, err
	} else if holder != "" {
		c.History.IPC = holder
	}
	record, err := json.Marshal(c.History)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(images, driver.HistoryImage), record, 0o600); err != nil {
		return nil, err
	}
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	d := &dump{images: make(chan migrate.Image), stop: cancel, over: make(chan struct{}), last: make(chan migrate.Image, 1)}
	d.overtake = s.Freezer.SuspendPriority
	d.unread = func() { s.Packets.SaveUnread(p.Pod, images, d.last) }
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Cancel())
		}
	}()
	found, err := s.scan(ctx, c, false) // again: it has run on since
	if err != nil {
		return nil, err
	}
	if refusals := s.refusals(found); len(refusals) > 0 {
		return nil, &migrate.RefusedError{Target: p.Target, Refusals: refusals}
	}
	if p.Mode != migrate.StopCopy && p.Target != p.Source { // of a standby its node is asked
		why, err := s.unshares(p.Pod, found.Private)
		if err != nil {
			return nil, err
		}
		if why != "" {
			forked := migrate.Refusal{Node: s.Node.Name, Reason: why, Cure: "try again when what it has just forked has ended"}
			return nil, &migrate.RefusedError{Target: p.Target, Refusals: []migrate.Refusal{forked}}
		}
	}
	leave := leftOut{Omissions: p.Omissions, private: p.Mode != migrate.StopCopy}
	if leave.SharedPages, err = s.MemSync.SharedAsPages(ctx, p); err != nil {
		return nil, err
	}
	var apart func(fs.FileInfo) bool
	if leave.SharedPages {
		apart = memsync.SentAsPages
	}
	d.pack = func() error { return criu.PackTmpfs(d.parts[0].dir, c.Tmpfs, apart) }
	for _, one := range c.Containers {
		part, err := s.startPart(ctx, life, filepath.Join(images, one.Name), filepath.Join(work, one.Name), c, one, found.Watched[one.Name], leave)
		if err != nil {
			return nil, fmt.Errorf("container %s: %w", one.Name, err)
		}
		d.parts = append(d.parts, part)
	}
	go d.forward(life, images)
	return d, nil
}

// leftOut says which memory is in no image, as it crosses by pages; or in that of a parent alone.
type leftOut struct {
	migrate.Omissions
	private bool
}

// startPart starts CRIU for a container. The watch over its images goes on for life.
func (s *Source) startPart(ctx, life context.Context, images, work string, of driver.Layout, c driver.Container, watched []string, leave leftOut) (*partDump, error) {
	if err := disk.EmptyDirs(images, work); err != nil {
		return nil, err
	}
	watcher, err := criu.Watch(life, images)
	if err != nil {
		return nil, err
	}
	options := criu.DumpOptions{
		Pid: c.Pid, Root: c.Root, NetNS: of.NetNS, Freezer: c.Cgroup, External: c.External,
		Descriptors: c.Descriptors, Watched: watched, Images: images, Work: work,
		Lazy: leave.private, LeaveLocked: leave.LockedPages, LeaveShared: leave.SharedPages, LeaveHuge: leave.HugePages, LeaveForked: leave.ForkedPages,
		Apart: of.Detach, Flags: s.Flags,
	}
	if leave.SharedPages && leave.SegmentPages {
		options.LeaveSegments = memsync.MinPagedSize
	}
	d, err := criu.StartDump(ctx, options)
	if err != nil {
		watcher.Finish()
		return nil, err
	}
	return &partDump{Dump: d, container: c.Name, dir: images, watcher: watcher}, nil
}

// finish says that the container's images are all there.
func (p *partDump) finish() { p.finished.Do(p.watcher.Finish) }

// Images implements [migrate.Dump].
func (d *dump) Images() <-chan migrate.Image { return d.images }

// forward merges what the watches tell.
func (d *dump) forward(ctx context.Context, dir string) {
	defer close(d.images)
	send := func(i migrate.Image) {
		select {
		case d.images <- i:
		case <-ctx.Done():
		}
	}
	send(migrate.Image{Name: driver.HistoryImage, Path: filepath.Join(dir, driver.HistoryImage)})
	var watches sync.WaitGroup
	defer watches.Wait()
	watches.Go(func() {
		select {
		case i, there := <-d.last:
			if there {
				send(i)
			}
		case <-ctx.Done():
		}
	})
	for _, p := range d.parts {
		watches.Go(func() {
			for name := range p.watcher.Names() {
				send(migrate.Image{Name: p.container + "/" + name, Path: filepath.Join(p.dir, name)})
			}
		})
	}
}

// Run implements [migrate.Dump].
func (d *dump) Run(ctx context.Context, onLock, onDumped func() error) error {
	d.ran = true
	defer close(d.over)
	defer d.overtake()()
	g, together := errgroup.WithContext(ctx)
	locked := newRendezvous(len(d.parts), onLock)
	dumped := newRendezvous(len(d.parts), func() error {
		if err := d.pack(); err != nil {
			return err
		}
		d.unread()
		close(d.last)
		for _, p := range d.parts { // what CRIU does from here on is to let go of the pod
			p.finish()
		}
		return onDumped()
	})
	for _, p := range d.parts {
		g.Go(func() error {
			defer p.finish()
			err := p.Dump.Run(together, func() error { return locked.arrive(together) }, func() error { return dumped.arrive(together) })
			if err != nil && len(d.parts) > 1 {
				err = fmt.Errorf("container %s: %w", p.container, err)
			}
			return err
		})
	}
	return errors.Join(g.Wait(), ctx.Err())
}

// Cancel implements [migrate.Dump].
func (d *dump) Cancel() error {
	defer d.stop()
	if d.ran {
		for _, p := range d.parts {
			_ = p.Dump.Cancel()
		}
		<-d.over
		return nil
	}
	var errs []error
	for _, p := range d.parts {
		p.finish()
		errs = append(errs, p.Dump.Cancel())
	}
	return errors.Join(errs...)
}

// awaitDump waits for the end of what an earlier agent has begun to dump in that directory of a move.
func awaitDump(ctx context.Context, dir string) error {
	parts, err := os.ReadDir(filepath.Join(dir, "dump"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, p := range parts {
		if err := criu.AwaitDump(ctx, filepath.Join(dir, "dump", p.Name())); err != nil {
			return err
		}
	}
	return nil
}

// rendezvous is a point that several reach together: the last to come does once what is to be done there.
type rendezvous struct {
	do   func() error
	done chan struct{} // closed once err is set

	mu   sync.Mutex
	wait int // for so many
	err  error
}

func newRendezvous(n int, do func() error) *rendezvous {
	return &rendezvous{do: do, done: make(chan struct{}), wait: n}
}

// arrive returns when all have come and the deed is done, with what became of it.
func (r *rendezvous) arrive(ctx context.Context) error {
	r.mu.Lock()
	r.wait--
	last := r.wait == 0
	r.mu.Unlock()
	if last {
		r.err = r.do()
		close(r.done)
		return r.err
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
