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
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// longestWrite is the assumed maximum duration of a write. It applies when the pod could not be paused for longer than that.
const longestWrite = time.Minute

// Packer packs what changed in a pod's files since they were last packed.
type Packer struct {
	syncer *Syncer
	pod    state.Pod
	move   string                      // "" for a checkpoint
	Last   map[string]volumes.Manifest // each directory as last packed, by name
	logs   map[string]logMark
	// watches has the watch of each volume, by directory name. If it is nil, every file is scanned.
	watches map[string]*volumeWatch
	// Legacy means that the other node runs an older release; see [migrate.Offer.Chunks].
	Legacy bool
	// Skip names directories that are left out.
	Skip []string
	// DedupRounds is how many more generations omit chunks that the other node has in other files. A generation of a frozen pod
	// never does, because the search takes time in proportion to all the data.
	DedupRounds int
	// packed is set by the first generation.
	packed bool
	// final is set by the last generation of a move.
	final bool
	// lastPause is when the pod was last paused, so that no write was in progress.
	lastPause time.Time
	policy    fileid.Policy
	numbered  map[string]*numberedDir // by name; nil before the first generation
}

// logMark records which log file was packed, and up to which size.
type logMark struct {
	info os.FileInfo
	size int64
}

// Pack implements [migrate.Upper].
func (p *Packer) Pack(ctx context.Context, w io.Writer, lift func() (restore func())) error {
	if !p.packed { // only the first: later generations are short, and the freeze waits for them
		p.packed = true
		defer p.prioritizePods()()
	}
	dirs, err := p.syncer.Driver.MakeDirs(p.pod)
	if err == nil {
		err = p.flush(ctx, dirs, lift)
	}
	if err != nil {
		return err
	}
	used, err := p.inUse(ctx, dirs, false)
	if err != nil {
		return err
	}
	err = compress(w, func(z *zstd.Encoder) error { return p.pack(ctx, z, dirs, used) })
	p.DedupRounds--
	for _, m := range p.Last {
		m.Doubt(p.lastPause)
	}
	return err
}

// prioritizePods gives pods CPU priority over the packing, until done is called.
func (p *Packer) prioritizePods() (done func()) {
	work := "files of " + p.pod.UID
	warn := func(err error) {
		if err != nil {
			p.syncer.Log.Warn("could not change pod CPU priority for packing files", "pod", p.pod.Name, "err", err)
		}
	}
	warn(p.syncer.Driver.Prioritize(work))
	return func() { warn(p.syncer.Driver.Deprioritize(work)) }
}

// PackLast implements [migrate.Upper]. It packs watched volumes during the dump, and again after it. The second pass only picks
// up the links that CRIU has created, which the watch finds at once.
func (p *Packer) PackLast(ctx context.Context, w io.Writer, dumped <-chan struct{}) error {
	if err := p.syncer.Sharing.Await(ctx, p.move, sharing.Frozen); err != nil {
		return err
	}
	p.final = true
	dirs, used, err := p.scanFrozen(ctx)
	if err != nil {
		return err
	}
	return compress(w, func(z *zstd.Encoder) error {
		for _, t := range dirs {
			if v := p.watches[t.Name]; v != nil && v.files.Told() {
				if err := errors.Join(p.packDir(ctx, z, t, used), z.Flush()); err != nil {
					return err
				}
				v.frozen = true
			}
		}
		select {
		case <-dumped:
			return p.pack(ctx, z, dirs, used)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}

// Fingerprints returns the fingerprints of the directories as last packed, by name.
func (p *Packer) Fingerprints() map[string]volumes.Fingerprint {
	all := map[string]volumes.Fingerprint{}
	for name, m := range p.Last {
		all[name] = m.Fingerprint()
	}
	return all
}

// PackFrozen packs a frozen pod whose dump has finished. The pod may resume and be packed again later.
func (p *Packer) PackFrozen(ctx context.Context, w io.Writer) error {
	dirs, used, err := p.scanFrozen(ctx)
	if err != nil {
		return err
	}
	return compress(w, func(z *zstd.Encoder) error { return p.pack(ctx, z, dirs, used) })
}

// scanFrozen returns the directories of a frozen pod and its files in use.
func (p *Packer) scanFrozen(ctx context.Context) ([]driver.Dir, inUse, error) {
	p.lastPause, p.DedupRounds = time.Now(), 0
	dirs, err := p.syncer.Driver.MakeDirs(p.pod)
	if err != nil {
		return nil, inUse{}, err
	}
	used, err := p.inUse(ctx, dirs, true)
	return dirs, used, err
}

// inUse finds the files that the pod can write unnoticed, and those whose inode numbers it relies on.
func (p *Packer) inUse(ctx context.Context, dirs []driver.Dir, frozen bool) (inUse, error) {
	if err := p.chooseNumbered(ctx, dirs, frozen); err != nil {
		return inUse{}, err
	}
	many := slices.ContainsFunc(dirs, func(t driver.Dir) bool { return p.watches[t.Name] != nil && p.Last[t.Name].Files() >= manyFiles })
	return p.syncer.filesInUse(p.pod, many)
}

func (p *Packer) pack(ctx context.Context, w io.Writer, dirs []driver.Dir, used inUse) error {
	for _, t := range dirs {
		if slices.Contains(p.Skip, t.Name) {
			continue
		}
		if err := p.packDir(ctx, w, t, used); err != nil {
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

// flush makes sure that all writes of the running pod so far show in the timestamps of its files.
func (p *Packer) flush(ctx context.Context, dirs []driver.Dir, lift func() (restore func())) error {
	for name, v := range p.watches {
		v.followBlocks(p.Last[name])
	}
	if err := p.protect(dirs); err != nil {
		return err
	}
	now := time.Now()
	paused, err := p.syncer.Freezer.Pause(ctx, p.pod.UID, lift)
	// Other writers are not paused: that could thaw one which its own move has just frozen.
	if earliest := now.Add(-longestWrite); paused && len(p.syncer.Sharing.Writers(p.pod)) == 0 {
		p.lastPause = now
		for _, v := range p.watches {
			err = errors.Join(err, v.paused())
		}
	} else if p.lastPause.Before(earliest) {
		p.lastPause = earliest
	}
	return err
}

// protect makes the next store through each shared mapping update the file's timestamp, as the first store through a new
// mapping does. That requires syncing the whole file system, including the data of other pods.
func (p *Packer) protect(dirs []driver.Dir) error {
	for _, writer := range append(p.syncer.Sharing.Writers(p.pod), p.pod) {
		if stores, err := p.syncer.storesToFiles(writer, dirs); err != nil {
			return err
		} else if stores {
			return syncDirs(dirs)
		}
	}
	return nil
}

func syncDirs(dirs []driver.Dir) error {
	for _, t := range dirs {
		if err := volumes.SyncFS(t.Path); err != nil {
			return err
		}
	}
	return nil
}

func (p *Packer) packDir(ctx context.Context, w io.Writer, t driver.Dir, used inUse) (err error) {
	hints := volumes.Hints{Force: used.mappedIn(t), Open: used.open, NoRenames: p.Legacy, NoCopies: p.Legacy || p.DedupRounds <= 0}
	header := section{Name: t.Name, Paused: p.final}
	p.numbered[t.Name].describe(&header, &hints, p.Last[t.Name])
	if err := wire.WriteMessage(w, frame.Tree, header); err != nil {
		return err
	}
	if v := p.watches[t.Name]; v != nil {
		p.Last[t.Name], err = v.pack(ctx, w, p.Last[t.Name], hints)
	} else {
		p.Last[t.Name], _, err = hints.Pack(ctx, w, t.Path, p.Last[t.Name])
	}
	return err
}

// Watch tracks changes to the pod's volumes until Close, and logs each pass at the given level. A second call does nothing.
func (p *Packer) Watch(level slog.Level) error {
	if p.watches != nil {
		return nil
	}
	dirs, err := p.syncer.Driver.MakeDirs(p.pod)
	if err != nil {
		return err
	}
	p.watches = map[string]*volumeWatch{}
	for _, t := range slices.DeleteFunc(dirs, driver.Dir.IsRoot) {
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

// packLog sends the new part of a log. A rotated or truncated log is sent from the start.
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
	if p.Legacy { // its digests are incompatible, so everything is sent
		_, err := io.Copy(io.Discard, r)
		return err
	}
	return decompress(r, func(z io.Reader) error {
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
			if len(p.Last) > maxDirs {
				return fmt.Errorf("the description of the pod's files has more than %d directories", maxDirs)
			}
		}
	})
}
