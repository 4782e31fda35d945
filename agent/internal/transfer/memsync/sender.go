package memsync

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/freeze"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
	"github.com/drover-mesh/drover/state"
)

// Sender sends the memory of a local pod to another node. It implements [migrate.Memory].
type Sender struct {
	Driver   podDriver
	uid      string
	reader   *timedReader
	Sender   *send.Sender
	throttle *freeze.Throttle
	log      *slog.Logger

	prioritized bool          // pods have CPU priority over this sender
	scanned     time.Time     // when the previous round began
	used        time.Duration // the pod's CPU time at that moment
	closeOnce   sync.Once
	closeErr    error
}

// Memory starts sending a pod's memory to pages; see [migrate.Source].
func (s *Syncer) Memory(ctx context.Context, p migrate.Plan, pages io.Writer) (migrate.Memory, error) {
	sender, err := s.open(ctx, p, pages, nil)
	if err != nil {
		return nil, err
	}
	return sender, nil
}

// open returns a sender for a pod's memory. known, if not nil, lists the pages that the other node already has.
func (s *Syncer) open(ctx context.Context, p migrate.Plan, pages io.Writer, known *send.Known) (*Sender, error) {
	if err := s.AwaitResident(ctx, p.Pod); err != nil {
		return nil, err
	}
	c, err := s.Driver.Layout(p.Pod.UID)
	if err != nil {
		return nil, err
	}
	apart, err := s.SharedAsPages(ctx, p)
	if err != nil {
		return nil, err
	}
	throttle := s.Freezer.NewThrottle(p.Pod.UID)
	var before []pager.Run
	if known != nil {
		before = known.Pages()
	}
	var segments memory.Segments
	if p.SegmentPages {
		segments = memory.Segments{Namespace: c.IPC, From: MinPagedSize}
	}
	reader := &timedReader{scanDone: func() {}}
	reader.Memory, err = memory.Open(ctx, Containers(c), memory.Options{
		Apart: apart, Huge: p.HugePages, Files: memory.Files{Dirs: c.Tmpfs, Pick: SentAsPages}, Segments: segments,
		Hurry: throttle.Lift, Pause: throttle.Pause, Spare: func() int64 { return node.ReadMemory().Available }, Looked: func() { reader.scanDone() }, Known: before,
		Log: s.Log.With("part", "memory", "pod", p.Pod.Name),
	})
	if err != nil {
		return nil, err
	}
	sender := &Sender{Driver: s.Driver, uid: p.Pod.UID, reader: reader, throttle: throttle, log: s.Log.With("pod", p.Pod.Name)}
	if sender.Sender, err = send.New(reader, pages, send.Options{Known: known}); err != nil {
		return nil, errors.Join(err, reader.Close())
	}
	return sender, nil
}

// Containers converts a pod's layout to the form that package memory takes.
func Containers(c driver.Layout) (all []memory.Container) {
	for _, one := range c.Containers {
		all = append(all, memory.Container{Name: one.Name, Pid: one.Pid, Cgroup: one.Cgroup.Path()})
	}
	return all
}

// timedReader reads a pod's memory, and measures how long each scan takes.
type timedReader struct {
	*memory.Memory
	took     time.Duration // duration of the last scan
	scanDone func()        // called during a scan, as soon as a frozen pod may be dumped
}

// beginFinal prepares the scan of a frozen pod. The caller must call end afterwards.
func (w *timedReader) beginFinal(scanDone func()) (end func()) {
	w.Stands()
	w.scanDone = scanDone
	return func() { w.scanDone = func() {} }
}

// Scan implements [send.Reader].
func (w *timedReader) Scan(ctx context.Context) (pager.Scan, error) {
	start := time.Now()
	s, err := w.Memory.Scan(ctx)
	w.took = time.Since(start)
	return s, err
}

// Round implements [migrate.Memory].
func (s *Sender) Round(ctx context.Context) (converge.Round, error) {
	start := time.Now()
	used, cpuErr := s.Driver.CPUTime(s.uid)
	if !s.prioritized { // only once: the pod's dump ends the priority, and later rounds are urgent too
		if err := s.Driver.Prioritize(s.uid); err != nil {
			return converge.Round{}, err
		}
		s.prioritized = true
	}
	r, err := s.Sender.Round(ctx)
	if err != nil {
		return converge.Round{}, err
	}
	out := converge.Round{
		Sent: r.Sent + r.Zero + r.Refs + r.Deltas, Bytes: r.Bytes, Took: r.Took, Rate: s.Sender.LinkRate(),
		Present: r.Scanned, Scan: s.reader.took, Blind: s.reader.Blind(),
	}
	if !s.scanned.IsZero() {
		out.Since = start.Sub(s.scanned)
		if cpuErr == nil {
			out.Cores = float64(used-s.used) / float64(out.Since)
		}
	}
	s.scanned, s.used = start, used
	return out, nil
}

// idle removes the overhead of tracking from a pod that stays here, until the next generation.
func (s *Sender) idle() error {
	s.prioritized = false
	return errors.Join(s.reader.Rest(), s.Driver.Deprioritize(s.uid))
}

// Progress implements [migrate.MemoryReporter].
func (s *Sender) Progress() migrate.MemoryProgress {
	return migrate.MemoryProgress{Unsent: s.Sender.Unsent(), LinkRate: s.Sender.LinkRate()}
}

// Watch implements [migrate.Memory].
func (s *Sender) Watch() { s.reader.Watch() }

// Throttle implements [migrate.Memory].
func (s *Sender) Throttle(cores float64) error { return s.throttle.Set(cores) }

// Ease implements [migrate.Memory].
func (s *Sender) Ease(waits bool) { s.throttle.Ease(waits) }

// Lift implements [migrate.Memory].
func (s *Sender) Lift() (restore func()) { return s.throttle.Lift() }

// Final implements [migrate.Memory].
func (s *Sender) Final(ctx context.Context, scanDone func()) (migrate.Sum, error) {
	defer s.reader.beginFinal(scanDone)()
	r, sum, err := s.Sender.Final(ctx)
	s.log.Debug("sent the memory of a frozen pod", "pages", r.Scanned, "pages_read", r.Written)
	return migrate.Sum{Entries: sum.Entries, Digest: [2]uint64{sum.Hi, sum.Lo}}, err
}

// Absent implements [migrate.Memory].
func (s *Sender) Absent(ctx context.Context, scanDone func()) (migrate.Sum, int64, error) {
	defer s.reader.beginFinal(scanDone)()
	r, sum, err := s.Sender.Absent(ctx)
	return migrate.Sum{Entries: sum.Entries, Digest: [2]uint64{sum.Hi, sum.Lo}}, int64(r.Absent), err
}

// Image implements [migrate.Memory].
func (s *Sender) Image(ctx context.Context, i migrate.Image, w io.Writer) (migrate.File, error) {
	f, err := os.Open(i.Path)
	if err != nil {
		return migrate.File{}, err
	}
	defer f.Close()
	size, digest, err := s.Sender.Image(ctx, f, w)
	if err == nil {
		err = s.checkAddedIn(i)
	}
	return migrate.File{Name: i.Name, Size: size, Digest: SHA256Digest(digest[:])}, err
}

// Close implements [migrate.Memory].
func (s *Sender) Close() error {
	s.closeOnce.Do(func() { s.closeErr = errors.Join(s.reader.Close(), s.Throttle(0), s.Driver.Deprioritize(s.uid)) })
	return s.closeErr
}

// SHA256Digest formats a SHA-256 sum as a digest.
func SHA256Digest(sum []byte) state.Digest { return state.Digest("sha256:" + hex.EncodeToString(sum)) }

// AwaitResident waits until all of a pod's memory is loaded. Pages still due from an earlier move would look unused.
func (s *Syncer) AwaitResident(ctx context.Context, p state.Pod) error {
	if err := s.Pagers.Drain(ctx, p.UID); err != nil {
		return fmt.Errorf("waiting for memory still due from an earlier move: %w", err)
	}
	return nil
}

// checkAddedIn calls checkAdded if the image is a pagemap.
func (s *Sender) checkAddedIn(i migrate.Image) error {
	container, file := path.Split(i.Name)
	pid, ok, err := criu.PagemapOf(file)
	if err != nil || !ok {
		return err
	}
	found, err := criu.ReadPagemap(i.Path)
	if err != nil {
		return err
	}
	return s.checkAdded(path.Clean(container), pid, found)
}

// checkAdded checks that every page that CRIU lists but omits from its images is either sent or zero.
func (s *Sender) checkAdded(container string, pid int, found []criu.Extent) error {
	space := pager.Space{Container: container, Pid: pid}
	return s.reader.CheckAdded(space, func(yield func(pager.Run) bool) {
		for _, e := range found {
			if e.Lazy && !yield(pager.Run{Space: space, Start: e.Address, Pages: int(e.Pages)}) {
				return
			}
		}
	})
}
