package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/kernelstate"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/preflight"
)

// dump is the dump of a pod. It runs one CRIU dump for each live container, in lockstep. No dump reads a socket until all have
// seized their processes, and none releases them until all are done. The images thus show the traffic between containers at a
// single moment.
type dump struct {
	found           preflight.Report            // of the scan before the dump
	saveFiles       func(context.Context) error // sets frozen, and saves what CRIU does not keep of the pod's files
	frozen          fileReport
	shareSearch     func() (done func()) // with the file packer
	meet            func(context.Context, sharing.Point) error
	sockets         *sockets.Dump // nil unless the pod talks to itself
	unfiltered      string        // the network namespace of a pod that had no packet filter at the scan, but may add one
	parts           []*containerDump
	images          chan migrate.Image
	suspendPriority func() (done func())        // suspends the CPU priority of pods during Run
	packTmpfs       func() error                // writes the images of the pod's tmpfs mounts
	saveUnread      func()                      // saves the pod's unread packets, if any, and sends that image to last
	closing         *routing.Closing            // takes care of orphaned sockets
	keepClosing     func()                      // starts to keep them, and sends that image to last
	attach          func(context.Context) error // saves the attachments, and sends those images to last
	last            chan migrate.Image          // closed when the dump is complete
	stop            context.CancelFunc          // stops the image watchers
	ran             bool                        // Run was called
	done            chan struct{}               // closed when Run has ended
}

// containerDump is the dump of one container.
type containerDump struct {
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

// InspectedDump is a dump that knows what its restore would break.
type InspectedDump interface {
	migrate.Dump
	Harms() []preserve.Harm
}

// DumpTo is like Dump, but writes the images to the given directory.
func (s *Source) DumpTo(ctx context.Context, p migrate.Plan, images string) (_ InspectedDump, err error) {
	if err := s.MemSync.AwaitResident(ctx, p.Pod); err != nil {
		return nil, err
	}
	c, err := s.Driver.Layout(p.Pod.UID)
	if err != nil {
		return nil, err
	}
	if err := s.Driver.Deprioritize(p.Pod.UID); err != nil { // the priority would slow the dump
		s.Log.Warn("could not reset pod CPU priority; the dump may be slower", "pod", p.Pod.Name, "err", err)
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
	history, err := json.Marshal(c.History)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(images, driver.HistoryImage), history, 0o600); err != nil {
		return nil, err
	}
	watchCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	d := &dump{images: make(chan migrate.Image), stop: cancel, done: make(chan struct{}), last: make(chan migrate.Image, 3)}
	d.suspendPriority = s.Freezer.SuspendPriority
	d.meet = func(ctx context.Context, at sharing.Point) error { return s.meet(ctx, p, at) }
	d.closing = s.Packets.NewClosing(p)
	d.keepClosing = func() { d.closing.Keep(images, d.last) }
	d.saveUnread = func() { s.Packets.SaveUnread(p.Pod, images, d.last) }
	d.attach = func(ctx context.Context) error { return s.attach(ctx, p, images, d.last) }
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Cancel())
		}
	}()
	features, err := s.Node.Features(ctx)
	if err != nil {
		return nil, err
	}
	kinds := p.Preserves
	if p.Source == p.Target { // a checkpoint or a standby
		kinds = preserve.Supported(features.HasPatch)
	}
	found, err := s.scan(ctx, c, preflight.Target{Kept: kinds, WarnAtOnce: p.Source == p.Target}) // scan again: the pod has kept running since preflight
	if err != nil {
		return nil, err
	}
	if refusals := s.refusals(found); len(refusals) > 0 {
		return nil, &migrate.RefusedError{Target: p.Target, Refusals: refusals}
	}
	d.found = found
	if p.Mode != migrate.StopCopy && p.Target != p.Source { // for a standby, the standby node does this check
		why, err := s.exceedsLimitUnshared(p.Pod, found.Private)
		if err != nil {
			return nil, err
		}
		if why != "" {
			forked := migrate.Refusal{Node: s.Node.Name, Reason: why, Cure: "try again when the processes that it has just forked have exited"}
			return nil, &migrate.RefusedError{Target: p.Target, Refusals: []migrate.Refusal{forked}}
		}
	}
	omit := omitted{Omissions: p.Omissions, private: p.Mode != migrate.StopCopy}
	if features.HasPatch("waits") || features.HasPatch("socket-state") { // no other CRIU reads it
		omit.kernel = s.Kernel
	}
	if d.sockets, err = s.dumpSockets(p, kinds, c, found, images); err != nil {
		return nil, err
	}
	if found.MayFilter && found.Ruleset.IsZero() {
		d.unfiltered = c.NetNS
	}
	if d.sockets != nil {
		omit.peers, omit.waiting = d.sockets.Unix, d.sockets.Backlog != nil
	}
	if omit.SharedPages, err = s.MemSync.SharedAsPages(ctx, p); err != nil {
		return nil, err
	}
	var sentAsPages func(fs.FileInfo) bool
	if omit.SharedPages {
		sentAsPages = memsync.SentAsPages
	}
	files, err := s.frozenFileInspector(ctx, p.Pod, c, found)
	if err != nil {
		return nil, err
	}
	d.shareSearch = func() func() { return s.FileSync.ShareSearch(p.Pod.UID, files.open) }
	d.saveFiles = func(ctx context.Context) error { return d.inspectFrozen(ctx, files, images) }
	d.packTmpfs = func() error {
		return criu.PackTmpfsWithInodes(d.parts[0].dir, c.Tmpfs, sentAsPages, files.highestInode)
	}
	for _, container := range c.Containers {
		part, err := s.startContainer(ctx, watchCtx, filepath.Join(images, container.Name), filepath.Join(work, container.Name), c, container, found.Watched[container.Name], omit)
		if err != nil {
			return nil, fmt.Errorf("container %s: %w", container.Name, err)
		}
		d.parts = append(d.parts, part)
	}
	go d.forward(watchCtx, images)
	return d, nil
}

// meet waits for the moves of the pods that share volumes with this one.
func (s *Source) meet(ctx context.Context, p migrate.Plan, at sharing.Point) error {
	if err := s.Sharing.Meet(ctx, p.ID, at); err != nil || at != sharing.Frozen || p.Group == "" {
		return err
	}
	return s.Sharing.CheckDescriptors(p.Pod) // they have kept running since preflight
}

func (s *Source) attach(ctx context.Context, p migrate.Plan, dir string, send chan<- migrate.Image) error {
	names, err := s.Packets.SaveOpening(p, dir)
	if err == nil && s.Attach != nil {
		var more []string
		more, err = s.Attach(ctx, p, dir)
		names = append(names, more...)
	}
	return errors.Join(err, sendImages(ctx, dir, names, send))
}

func (d *dump) inspectFrozen(ctx context.Context, files *fileInspector, dir string) (err error) {
	if d.frozen, err = files.inspect(ctx); err != nil {
		return err
	}
	names, err := d.frozen.save(dir)
	if err != nil {
		return err
	}
	return sendImages(ctx, dir, names, d.last)
}

func sendImages(ctx context.Context, dir string, names []string, send chan<- migrate.Image) error {
	for _, name := range names {
		select {
		case send <- migrate.Image{Name: name, Path: filepath.Join(dir, name)}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Findings returns what the scan before the dump has found, and later also what the frozen pod's files use.
func (d *dump) Findings() (notKept []string, uses []preserve.Use) {
	return d.found.Warnings, slices.Concat(d.found.Uses, d.frozen.Uses)
}

// Harms returns those of that scan. Once the images are complete, it also returns those of the open files.
func (d *dump) Harms() []preserve.Harm { return slices.Concat(d.found.Harms, d.frozen.Harms) }

// omitted says which memory the images leave out, because it is sent as pages or is in a parent's image.
type omitted struct {
	migrate.Omissions
	private bool

	peers, waiting bool // sockets that are left to package sockets

	kernel *kernelstate.Reader // reads what CRIU can't; may be nil
}

// startContainer starts CRIU for a container. Its images are watched until watchCtx ends.
func (s *Source) startContainer(ctx, watchCtx context.Context, images, work string, layout driver.Layout, c driver.Container, watched []string, omit omitted) (*containerDump, error) {
	if err := disk.EmptyDirs(images, work); err != nil {
		return nil, err
	}
	watcher, err := criu.Watch(watchCtx, images)
	if err != nil {
		return nil, err
	}
	options := criu.DumpOptions{
		Pid: c.Pid, Root: c.Root, NetNS: layout.NetNS, Freezer: c.Cgroup, External: c.External, Skipped: c.Skipped,
		Descriptors: c.Descriptors, Watched: watched, Images: images, Work: work,
		Lazy: omit.private, LeaveLocked: omit.LockedPages, LeaveShared: omit.SharedPages, LeaveHuge: omit.HugePages, LeaveForked: omit.ForkedPages,
		LeavePeers: omit.peers, LeaveWaiting: omit.waiting, Apart: layout.Detach, Flags: s.Flags, Kernel: omit.kernel,
	}
	if omit.SharedPages && omit.SegmentPages {
		options.LeaveSegments = memsync.MinPagedSize
	}
	d, err := criu.StartDump(ctx, options)
	if err != nil {
		watcher.Finish()
		return nil, err
	}
	return &containerDump{Dump: d, container: c.Name, dir: images, watcher: watcher}, nil
}

// finish tells the watcher that all images of the container are written.
func (p *containerDump) finish() { p.finished.Do(p.watcher.Finish) }

// Images implements [migrate.Dump].
func (d *dump) Images() <-chan migrate.Image { return d.images }

// forward merges the images that the watchers report into d.images.
func (d *dump) forward(ctx context.Context, dir string) {
	defer close(d.images)
	send := func(i migrate.Image) {
		select {
		case d.images <- i:
		case <-ctx.Done():
		}
	}
	send(migrate.Image{Name: driver.HistoryImage, Path: filepath.Join(dir, driver.HistoryImage)})
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watchers.Go(func() {
		for {
			select {
			case i, ok := <-d.last:
				if !ok {
					return
				}
				send(i)
			case <-ctx.Done():
				return
			}
		}
	})
	for _, p := range d.parts {
		watchers.Go(func() {
			for name := range p.watcher.Names() {
				send(migrate.Image{Name: p.container + "/" + name, Path: filepath.Join(p.dir, name)})
			}
		})
	}
}

// Run implements [migrate.Dump].
func (d *dump) Run(ctx context.Context, onLock, onDumped func() error) (err error) {
	d.ran = true
	defer close(d.done)
	defer d.suspendPriority()()
	defer d.shareSearch()()
	g, groupCtx := errgroup.WithContext(ctx)
	defer func() { err = errors.Join(err, d.sockets.Unlock()) }()
	defer d.closing.Wait()
	var attaching errgroup.Group
	defer func() { _ = attaching.Wait() }() // a dump that fails has an error of its own
	locked := newBarrier(len(d.parts), func() error {
		if err := d.meet(groupCtx, sharing.Frozen); err != nil {
			return err
		}
		if err := d.sockets.Lock(groupCtx); err != nil {
			return err
		}
		if err := onLock(); err != nil {
			return err
		}
		d.keepClosing()
		if d.unfiltered != "" {
			attaching.Go(func() error { return sockets.CheckUnfiltered(d.unfiltered) })
		}
		attaching.Go(func() error { return d.attach(groupCtx) })
		attaching.Go(func() error { return d.saveFiles(groupCtx) }) // CRIU takes longer for each descriptor
		return nil
	})
	dumped := newBarrier(len(d.parts), func() error {
		if err := errors.Join(d.packTmpfs(), d.sockets.Save(), attaching.Wait()); err != nil {
			return err
		}
		d.saveUnread()
		d.closing.Wait()
		close(d.last)
		for _, p := range d.parts { // CRIU writes no more images: it only releases the pod
			p.finish()
		}
		if err := d.meet(groupCtx, sharing.Dumped); err != nil {
			return err
		}
		err := onDumped()
		if err == nil {
			err = d.meet(groupCtx, sharing.Packed)
		}
		return errors.Join(err, d.sockets.Unlock()) // before CRIU probes the connections, which restarts them
	})
	for _, p := range d.parts {
		g.Go(func() error {
			defer p.finish()
			err := p.Dump.Run(groupCtx, func() error { return locked.arrive(groupCtx) }, func() error { return dumped.arrive(groupCtx) })
			if err != nil && len(d.parts) > 1 {
				err = fmt.Errorf("container %s: %w", p.container, err)
			}
			return err
		})
	}
	return errors.Join(g.Wait(), ctx.Err())
}

// Closing returns what became of the connections that the pod had closed.
func (d *dump) Closing() migrate.Closing { return d.closing.Wait() }

// Cancel implements [migrate.Dump].
func (d *dump) Cancel() error {
	defer d.stop()
	if d.ran {
		for _, p := range d.parts {
			_ = p.Dump.Cancel()
		}
		<-d.done
		return nil
	}
	var errs []error
	for _, p := range d.parts {
		p.finish()
		errs = append(errs, p.Dump.Cancel())
	}
	return errors.Join(errs...)
}

// awaitDump waits for any dump that an earlier agent started in a move's directory.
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
	return sockets.Unlock(dir)
}

// barrier makes n goroutines wait for each other. The last to arrive runs do.
type barrier struct {
	do   func() error
	done chan struct{} // closed once err is set

	mu   sync.Mutex
	wait int // how many have yet to arrive
	err  error
}

func newBarrier(n int, do func() error) *barrier {
	return &barrier{do: do, done: make(chan struct{}), wait: n}
}

// arrive waits until all have arrived and do has run, and returns do's error.
func (r *barrier) arrive(ctx context.Context) error {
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
