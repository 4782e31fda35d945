package memsync

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/freeze"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
	"github.com/drover-mesh/drover/state"
)

// Sender is the memory of a pod of this host on its way to another one.
type Sender struct {
	Driver   podDriver
	uid      string
	reader   *timedReader
	Sender   *send.Sender
	throttle *freeze.Throttle

	prioritized bool          // pods were given the processors before it
	scanned     time.Time     // when the round before began
	used        time.Duration // of the processors, until then
	closing     sync.Once
	closed      error
}

// Memory starts sending a pod's memory to pages; see [migrate.Source].
func (s *Syncer) Memory(ctx context.Context, p migrate.Plan, pages io.Writer) (migrate.Memory, error) {
	l, err := s.open(ctx, p, pages, nil)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// open opens the memory of a pod that is sent to a node which has already what is known, if that isn't nil.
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
	slowed := s.Freezer.NewThrottle(p.Pod.UID)
	var before []pager.Run
	if known != nil {
		before = known.Pages()
	}
	var segments memory.Segments
	if p.SegmentPages {
		segments = memory.Segments{Namespace: c.IPC, From: MinPagedSize}
	}
	w := &timedReader{looked: func() {}}
	w.Memory, err = memory.Open(ctx, Containers(c), memory.Options{
		Apart: apart, Huge: p.HugePages, Files: memory.Files{Dirs: c.Tmpfs, Pick: SentAsPages}, Segments: segments,
		Hurry: slowed.Lift, Pause: slowed.Pause, Spare: func() int64 { return node.ReadMemory().Available }, Looked: func() { w.looked() }, Known: before,
		Log: s.Log.With("part", "memory", "pod", p.Pod.Name),
	})
	if err != nil {
		return nil, err
	}
	l := &Sender{Driver: s.Driver, uid: p.Pod.UID, reader: w, throttle: slowed}
	if l.Sender, err = send.New(w, pages, send.Options{Known: known}); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return l, nil
}

// Containers is where the memory of a pod is.
func Containers(c driver.Layout) (all []memory.Container) {
	for _, one := range c.Containers {
		all = append(all, memory.Container{Name: one.Name, Pid: one.Pid, Cgroup: one.Cgroup.Path()})
	}
	return all
}

// timedReader is a pod's memory as who sends it looks at it.
type timedReader struct {
	*memory.Memory
	took   time.Duration // by the last scan
	looked func()        // called by each scan when a frozen pod may be dumped
}

// last readies the scan of a pod that is frozen, and returns what ends that.
func (w *timedReader) last(looked func()) (end func()) {
	w.Stands()
	w.looked = looked
	return func() { w.looked = func() {} }
}

// Scan implements [send.Reader].
func (w *timedReader) Scan(ctx context.Context) (pager.Scan, error) {
	begun := time.Now()
	s, err := w.Memory.Scan(ctx)
	w.took = time.Since(begun)
	return s, err
}

// Round implements [migrate.Memory].
func (s *Sender) Round(ctx context.Context) (converge.Round, error) {
	begun := time.Now()
	used, known := s.Driver.CPUTime(s.uid)
	if !s.prioritized { // once: its dump ends that, and the rounds after it are in a hurry too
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
		out.Since = begun.Sub(s.scanned)
		if known == nil {
			out.Cores = float64(used-s.used) / float64(out.Since)
		}
	}
	s.scanned, s.used = begun, used
	return out, nil
}

// idle ends what a pod that stays has of being looked at, until it is sent again.
func (s *Sender) idle() error {
	s.prioritized = false
	return errors.Join(s.reader.Rest(), s.Driver.Deprioritize(s.uid))
}

// Watch implements [migrate.Memory].
func (s *Sender) Watch() { s.reader.Watch() }

// Throttle implements [migrate.Memory].
func (s *Sender) Throttle(cores float64) error { return s.throttle.Set(cores) }

// Ease implements [migrate.Memory].
func (s *Sender) Ease(waits bool) { s.throttle.Ease(waits) }

// Lift implements [migrate.Memory].
func (s *Sender) Lift() (again func()) { return s.throttle.Lift() }

// Final implements [migrate.Memory].
func (s *Sender) Final(ctx context.Context, looked func()) (migrate.Sum, error) {
	defer s.reader.last(looked)()
	_, sum, err := s.Sender.Final(ctx)
	return migrate.Sum{Entries: sum.Entries, Digest: [2]uint64{sum.Hi, sum.Lo}}, err
}

// Absent implements [migrate.Memory].
func (s *Sender) Absent(ctx context.Context, looked func()) (migrate.Sum, int64, error) {
	defer s.reader.last(looked)()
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
	s.closing.Do(func() { s.closed = errors.Join(s.reader.Close(), s.Throttle(0), s.Driver.Deprioritize(s.uid)) })
	return s.closed
}

func SHA256Digest(sum []byte) state.Digest { return state.Digest("sha256:" + hex.EncodeToString(sum)) }

// AwaitResident makes sure that all of a pod's memory is in its processes: what an earlier move has still to bring would look as if it
// weren't there.
func (s *Syncer) AwaitResident(ctx context.Context, p state.Pod) error {
	if err := s.Pagers.Drain(ctx, p.UID); err != nil {
		return fmt.Errorf("waiting for the memory that an earlier move has still to bring: %w", err)
	}
	return nil
}

// checkAddedIn is checkAdded for an image that may list pages.
func (s *Sender) checkAddedIn(i migrate.Image) error {
	container, file := path.Split(i.Name)
	pid, is, err := criu.PagemapOf(file)
	if err != nil || !is {
		return err
	}
	found, err := criu.ReadPagemap(i.Path)
	if err != nil {
		return err
	}
	return s.checkAdded(path.Clean(container), pid, found)
}

// checkAdded makes sure that of the pages which CRIU lists and leaves out of the images each is sent, unless it is zero.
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
