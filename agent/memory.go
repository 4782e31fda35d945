package agent

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// leaving is the memory of a pod of this host on its way to another one.
type leaving struct {
	host   *host
	uid    string
	watch  *watched
	sender *send.Sender
	slowed *throttle

	preceded bool          // pods were given the processors before it
	scanned  time.Time     // when the round before began
	used     time.Duration // of the processors, until then
	closing  sync.Once
	closed   error
}

// Memory implements [migrate.Source].
func (s source) Memory(ctx context.Context, p migrate.Plan, pages io.Writer) (migrate.Memory, error) {
	l, err := s.openMemory(ctx, p, pages, nil)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// openMemory opens the memory of a pod that is sent to a node which has already what is known, if that isn't nil.
func (s source) openMemory(ctx context.Context, p migrate.Plan, pages io.Writer, known *send.Known) (*leaving, error) {
	if err := s.hasNoPager(ctx, p.Pod); err != nil {
		return nil, err
	}
	c, err := s.runtime.Checkpoint(p.Pod.UID)
	if err != nil {
		return nil, err
	}
	apart, err := s.leavesShared(ctx, p)
	if err != nil {
		return nil, err
	}
	slowed := &throttle{runtime: s.runtime, uid: p.Pod.UID, log: s.log}
	var before []pager.Run
	if known != nil {
		before = known.Pages()
	}
	var segments memory.Segments
	if p.SegmentPages {
		segments = memory.Segments{Namespace: c.IPC, From: apartFrom}
	}
	w := &watched{looked: func() {}}
	w.Memory, err = memory.Open(ctx, memoryOf(c), memory.Options{
		Apart: apart, Huge: p.HugePages, Files: memory.Files{Dirs: c.Memory, Pick: crossesApart}, Segments: segments,
		Hurry: slowed.lift, Pause: slowed.pause, Spare: func() int64 { return meminfo("MemAvailable") }, Looked: func() { w.looked() }, Known: before,
		Log: s.log.With("part", "memory", "pod", p.Pod.Name),
	})
	if err != nil {
		return nil, err
	}
	l := &leaving{host: s.host, uid: p.Pod.UID, watch: w, slowed: slowed}
	if l.sender, err = send.New(w, pages, send.Options{Known: known}); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return l, nil
}

// memoryOf is where the memory of a pod is.
func memoryOf(c pod.Checkpoint) (all []memory.Container) {
	for _, one := range c.Containers {
		all = append(all, memory.Container{Name: one.Name, Pid: one.Pid, Cgroup: one.Freezer.Path()})
	}
	return all
}

// watched is a pod's memory as who sends it looks at it.
type watched struct {
	*memory.Memory
	took   time.Duration // by the last scan
	looked func()        // called by each scan when a frozen pod may be dumped
}

// last readies the scan of a pod that is frozen, and returns what ends that.
func (w *watched) last(looked func()) (end func()) {
	w.Stands()
	w.looked = looked
	return func() { w.looked = func() {} }
}

// Scan implements [send.Reader].
func (w *watched) Scan(ctx context.Context) (pager.Scan, error) {
	begun := time.Now()
	s, err := w.Memory.Scan(ctx)
	w.took = time.Since(begun)
	return s, err
}

// Round implements [migrate.Memory].
func (l *leaving) Round(ctx context.Context) (converge.Round, error) {
	begun := time.Now()
	used, known := l.host.runtime.CPUTime(l.uid)
	if !l.preceded { // once: its dump ends that, and the rounds after it are in a hurry too
		if err := l.host.runtime.Precede(l.uid); err != nil {
			return converge.Round{}, err
		}
		l.preceded = true
	}
	r, err := l.sender.Round(ctx)
	if err != nil {
		return converge.Round{}, err
	}
	out := converge.Round{
		Sent: r.Sent + r.Zero + r.Refs + r.Deltas, Bytes: r.Bytes, Took: r.Took, Rate: l.sender.LinkRate(),
		Present: r.Scanned, Scan: l.watch.took, Blind: l.watch.Blind(),
	}
	if !l.scanned.IsZero() {
		out.Since = begun.Sub(l.scanned)
		if known == nil {
			out.Cores = float64(used-l.used) / float64(out.Since)
		}
	}
	l.scanned, l.used = begun, used
	return out, nil
}

// rest ends what a pod that stays has of being looked at, until it is sent again.
func (l *leaving) rest() error {
	l.preceded = false
	return errors.Join(l.watch.Rest(), l.host.runtime.Cede(l.uid))
}

// Watch implements [migrate.Memory].
func (l *leaving) Watch() { l.watch.Watch() }

// Throttle implements [migrate.Memory].
func (l *leaving) Throttle(cores float64) error { return l.slowed.set(cores) }

// Ease implements [migrate.Memory].
func (l *leaving) Ease(waits bool) { l.slowed.ease(waits) }

// Lift implements [migrate.Memory].
func (l *leaving) Lift() (again func()) { return l.slowed.lift() }

// Final implements [migrate.Memory].
func (l *leaving) Final(ctx context.Context, looked func()) (migrate.Sum, error) {
	defer l.watch.last(looked)()
	_, sum, err := l.sender.Final(ctx)
	return migrate.Sum{Entries: sum.Entries, Digest: [2]uint64{sum.Hi, sum.Lo}}, err
}

// Absent implements [migrate.Memory].
func (l *leaving) Absent(ctx context.Context, looked func()) (migrate.Sum, int64, error) {
	defer l.watch.last(looked)()
	r, sum, err := l.sender.Absent(ctx)
	return migrate.Sum{Entries: sum.Entries, Digest: [2]uint64{sum.Hi, sum.Lo}}, int64(r.Absent), err
}

// Image implements [migrate.Memory].
func (l *leaving) Image(ctx context.Context, i migrate.Image, w io.Writer) (migrate.File, error) {
	f, err := os.Open(i.Path)
	if err != nil {
		return migrate.File{}, err
	}
	defer f.Close()
	size, digest, err := l.sender.Image(ctx, f, w)
	if err == nil {
		err = l.checkAddedIn(i)
	}
	return migrate.File{Name: i.Name, Size: size, Digest: sha256Digest(digest[:])}, err
}

// Close implements [migrate.Memory].
func (l *leaving) Close() error {
	l.closing.Do(func() { l.closed = errors.Join(l.watch.Close(), l.Throttle(0), l.host.runtime.Cede(l.uid)) })
	return l.closed
}

func sha256Digest(sum []byte) state.Digest { return state.Digest("sha256:" + hex.EncodeToString(sum)) }

var _ migrate.Memory = (*leaving)(nil)

// hasNoPager makes sure that all of a pod's memory is in its processes: what an earlier move has still to bring would look as if it
// weren't there.
func (s source) hasNoPager(ctx context.Context, p state.Pod) error {
	if err := s.pagers.settle(ctx, p.UID); err != nil {
		return fmt.Errorf("waiting for the memory that an earlier move has still to bring: %w", err)
	}
	return nil
}
