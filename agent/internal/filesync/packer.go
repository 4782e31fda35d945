package filesync

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// Packer packs what changed in a pod's files since they were last packed.
type Packer struct {
	syncer *Syncer
	pod    state.Pod
	Last   map[string]volumes.Manifest
	logs   map[string]logMark
	// watches are those of its volumes, by the names of their trees; nil if all files are looked at.
	watches map[string]*volumeWatch
	// Legacy says that the other node has an older release: see [migrate.Offer.Chunks].
	Legacy bool
	// DedupRounds is how many more generations leave out chunks that the other node has in other files. One under the freeze never does: to find them
	// takes time by all that is there.
	DedupRounds int
	// packed says that there was a generation.
	packed bool
	// lastPause is when the pod stood still last, so that no write to its files was under way.
	lastPause time.Time
}

// longestWrite is how long a write to a file is taken to last at most where the pod hasn't stood still for longer.
const longestWrite = time.Minute

// logMark is how much of a log was packed, and of which file.
type logMark struct {
	info os.FileInfo
	size int64
}

// Pack implements [migrate.Upper].
func (p *Packer) Pack(ctx context.Context, w io.Writer, lift func() (again func())) error {
	if !p.packed { // later generations are short, and the freeze waits for them
		p.packed = true
		defer p.prioritizePods()()
	}
	trees, err := p.syncer.Driver.MakeDirs(p.pod)
	if err == nil {
		err = p.flush(ctx, trees, lift)
	}
	if err != nil {
		return err
	}
	used, err := p.inUse(trees)
	if err != nil {
		return err
	}
	err = compressed(w, func(z *zstd.Encoder) error { return p.pack(ctx, z, trees, used) })
	p.DedupRounds--
	for _, m := range p.Last {
		m.Doubt(p.lastPause)
	}
	return err
}

// prioritizePods lets pods have the processors first, until done is called.
func (p *Packer) prioritizePods() (done func()) {
	work := "files of " + p.pod.UID
	note := func(err error) {
		if err != nil {
			p.syncer.Log.Warn("letting pods go before the packing of files", "pod", p.pod.Name, "err", err)
		}
	}
	note(p.syncer.Driver.Prioritize(work))
	return func() { note(p.syncer.Driver.Deprioritize(work)) }
}

// PackLast implements [migrate.Upper]. Volumes that are watched are packed beside the dump, and once more after it: to find the names that
// CRIU has given takes no time there.
func (p *Packer) PackLast(ctx context.Context, w io.Writer, dumped <-chan struct{}) error {
	trees, used, err := p.scanFrozen()
	if err != nil {
		return err
	}
	return compressed(w, func(z *zstd.Encoder) error {
		for _, t := range trees {
			if v := p.watches[t.Name]; v != nil && v.files.Told() {
				if err := errors.Join(p.packTree(ctx, z, t, used), z.Flush()); err != nil {
					return err
				}
				v.frozen = true
			}
		}
		select {
		case <-dumped:
			return p.pack(ctx, z, trees, used)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}

// Fingerprints are those of the trees as they were packed last, by their names.
func (p *Packer) Fingerprints() map[string]volumes.Fingerprint {
	all := map[string]volumes.Fingerprint{}
	for name, m := range p.Last {
		all[name] = m.Fingerprint()
	}
	return all
}

// PackFrozen is PackLast when the dump is over. The pod may go on, and be packed again.
func (p *Packer) PackFrozen(ctx context.Context, w io.Writer) error {
	trees, used, err := p.scanFrozen()
	if err != nil {
		return err
	}
	return compressed(w, func(z *zstd.Encoder) error { return p.pack(ctx, z, trees, used) })
}

// scanFrozen looks at a pod that stands still.
func (p *Packer) scanFrozen() ([]driver.Dir, inUse, error) {
	p.lastPause, p.DedupRounds = time.Now(), 0
	trees, err := p.syncer.Driver.MakeDirs(p.pod)
	if err != nil {
		return nil, inUse{}, err
	}
	used, err := p.inUse(trees)
	return trees, used, err
}

// inUse finds the files that the pod can write without a trace.
func (p *Packer) inUse(trees []driver.Dir) (inUse, error) {
	many := slices.ContainsFunc(trees, func(t driver.Dir) bool { return p.watches[t.Name] != nil && p.Last[t.Name].Files() >= manyFiles })
	return p.syncer.filesInUse(p.pod, many)
}

func (p *Packer) pack(ctx context.Context, w io.Writer, trees []driver.Dir, used inUse) error {
	for _, t := range trees {
		if err := p.packTree(ctx, w, t, used); err != nil {
			return err
		}
	}
	for _, c := range p.pod.Containers {
		if err := p.packLog(w, c.Name); err != nil {
			return fmt.Errorf("packing the log of container %s: %w", c.Name, err)
		}
	}
	return wire.WriteFrame(w, frame.End, nil)
}

// flush has what the pod has written to its files so far, while it runs, show in their times.
func (p *Packer) flush(ctx context.Context, trees []driver.Dir, lift func() (again func())) error {
	for name, v := range p.watches {
		v.followBlocks(p.Last[name])
	}
	if err := p.protect(trees); err != nil {
		return err
	}
	now := time.Now()
	still, err := p.syncer.Freezer.Pause(ctx, p.pod.UID, lift)
	if earliest := now.Add(-longestWrite); still {
		p.lastPause = now
		for _, v := range p.watches {
			err = errors.Join(err, v.paused())
		}
	} else if p.lastPause.Before(earliest) {
		p.lastPause = earliest
	}
	return err
}

// protect has the next store through each shared mapping show in the file's time, as the first through a new one does anyway. For that all
// that is cached of a file system has to be written to its disk, of other pods too.
func (p *Packer) protect(trees []driver.Dir) error {
	if stores, err := p.syncer.storesToFiles(p.pod, trees); err != nil || !stores {
		return err
	}
	return syncDirs(trees)
}

func syncDirs(trees []driver.Dir) error {
	for _, t := range trees {
		if err := volumes.SyncFS(t.Path); err != nil {
			return err
		}
	}
	return nil
}

func (p *Packer) packTree(ctx context.Context, w io.Writer, t driver.Dir, used inUse) (err error) {
	if err := wire.WriteMessage(w, frame.Tree, section{Name: t.Name}); err != nil {
		return err
	}
	hints := volumes.Hints{Force: used.mappedIn(t), Open: used.open, NoRenames: p.Legacy, NoCopies: p.Legacy || p.DedupRounds <= 0}
	if v := p.watches[t.Name]; v != nil {
		p.Last[t.Name], err = v.pack(ctx, w, p.Last[t.Name], hints)
	} else {
		p.Last[t.Name], _, err = hints.Pack(ctx, w, t.Path, p.Last[t.Name])
	}
	return err
}

// Watch has the kernel tell what changes in the pod's volumes, until Close. Each pass is logged at that level. Done again it does nothing.
func (p *Packer) Watch(level slog.Level) error {
	if p.watches != nil {
		return nil
	}
	trees, err := p.syncer.Driver.MakeDirs(p.pod)
	if err != nil {
		return err
	}
	p.watches = map[string]*volumeWatch{}
	for _, t := range slices.DeleteFunc(trees, driver.Dir.IsRoot) {
		w, err := watchVolume(t.Path, p.syncer.Log.With("pod", p.pod.Name, "tree", t.Name), level)
		if err != nil {
			return errors.Join(err, p.Close())
		}
		p.watches[t.Name] = w
	}
	return nil
}

// Close implements [migrate.Upper].
func (p *Packer) Close() (err error) {
	for _, w := range p.watches {
		err = errors.Join(err, w.close())
	}
	p.watches = nil
	return err
}

// packLog sends what a log has grown by. One that was begun anew is sent anew.
func (p *Packer) packLog(w io.Writer, container string) error {
	file, err := os.Open(p.syncer.Driver.LogFile(p.pod.UID, container))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	from := p.logs[container]
	if from.info == nil || !os.SameFile(from.info, info) || info.Size() < from.size {
		from = logMark{}
	}
	if err := wire.WriteMessage(w, frame.Log, section{Name: container, Offset: from.size}); err != nil {
		return err
	}
	if _, err := file.Seek(from.size, io.SeekStart); err != nil {
		return err
	}
	p.logs[container] = logMark{info, info.Size()}
	return frame.WriteBody(w, func(b io.Writer) error {
		_, err := io.CopyN(b, file, info.Size()-from.size)
		return err
	})
}

// Known implements [migrate.Upper].
func (p *Packer) Known(r io.Reader) error {
	if p.Legacy { // its digests are others: all crosses
		_, err := io.Copy(io.Discard, r)
		return err
	}
	return uncompressed(r, func(z io.Reader) error {
		in := bufio.NewReaderSize(z, 64<<10)
		for {
			t, payload, err := wire.ReadFrame(in, frame.MaxData)
			if err != nil || t == frame.End {
				return err
			}
			var s section
			if err := (wire.Message{Type: t, Body: payload}).Decode(&s); err != nil {
				return err
			}
			if p.Last[s.Name], err = volumes.ReadManifest(in); err != nil {
				return err
			}
		}
	})
}
