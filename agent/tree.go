package agent

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// A generation of a pod's files is a body, compressed with zstd, of sections, each for a directory or a log, and a frame that ends it:
//
//	tree{name}          snapshot, as package volumes writes it
//	log{name, offset}   body
//	end

// section announces what follows.
type section struct {
	Name   string `json:"name"`             // of a tree, or the container of a log
	Offset int64  `json:"offset,omitempty"` // in the log, in bytes; what is there from it on is replaced
}

// files packs what changed in a pod's files since they were last packed.
type files struct {
	host *host
	pod  state.Pod
	last map[string]volumes.Manifest
	logs map[string]logMark
	// watches are those of its volumes, by the names of their trees; nil if all files are looked at.
	watches map[string]*volumeWatch
	// older says that the other node has an older release: see [migrate.Offer.Chunks].
	older bool
	// reusing is how many more generations leave out chunks that the other node has in other files. One under the freeze never does: to find them
	// takes time by all that is there.
	reusing int
	// packed says that there was a generation.
	packed bool
	// still is when the pod stood still last, so that no write to its files was under way.
	still time.Time
}

// longestWrite is how long a write to a file is taken to last at most where the pod hasn't stood still for longer.
const longestWrite = time.Minute

// logMark is how much of a log was packed, and of which file.
type logMark struct {
	info os.FileInfo
	size int64
}

// filesWindow is how far back the compression of files looks, in bytes. Both ends have that much in memory.
const filesWindow = 1 << 20

// Pack implements [migrate.Upper].
func (f *files) Pack(ctx context.Context, w io.Writer, lift func() (again func())) error {
	if !f.packed { // later generations are short, and the freeze waits for them
		f.packed = true
		defer f.giveWay()()
	}
	trees, err := f.host.trees(f.pod)
	if err == nil {
		err = f.settle(ctx, trees, lift)
	}
	if err != nil {
		return err
	}
	used, err := f.inUse(trees)
	if err != nil {
		return err
	}
	err = compressed(w, func(z *zstd.Encoder) error { return f.pack(ctx, z, trees, used) })
	f.reusing--
	for _, m := range f.last {
		m.Doubt(f.still)
	}
	return err
}

// giveWay lets pods have the processors first, until done is called.
func (f *files) giveWay() (done func()) {
	work := "files of " + f.pod.UID
	note := func(err error) {
		if err != nil {
			f.host.log.Warn("letting pods go before the packing of files", "pod", f.pod.Name, "err", err)
		}
	}
	note(f.host.runtime.Precede(work))
	return func() { note(f.host.runtime.Cede(work)) }
}

// PackLast implements [migrate.Upper]. Volumes that are watched are packed beside the dump, and once more after it: to find the names that
// CRIU has given takes no time there.
func (f *files) PackLast(ctx context.Context, w io.Writer, dumped <-chan struct{}) error {
	trees, used, err := f.standing()
	if err != nil {
		return err
	}
	return compressed(w, func(z *zstd.Encoder) error {
		for _, t := range trees {
			if v := f.watches[t.name]; v != nil && v.files.Told() {
				if err := errors.Join(f.packTree(ctx, z, t, used), z.Flush()); err != nil {
					return err
				}
				v.rests = true
			}
		}
		select {
		case <-dumped:
			return f.pack(ctx, z, trees, used)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}

// fingerprints are those of the trees as they were packed last, by their names.
func (f *files) fingerprints() map[string]volumes.Fingerprint {
	all := map[string]volumes.Fingerprint{}
	for name, m := range f.last {
		all[name] = m.Fingerprint()
	}
	return all
}

// packDumped is PackLast when the dump is over. The pod may go on, and be packed again.
func (f *files) packDumped(ctx context.Context, w io.Writer) error {
	trees, used, err := f.standing()
	if err != nil {
		return err
	}
	return compressed(w, func(z *zstd.Encoder) error { return f.pack(ctx, z, trees, used) })
}

// standing looks at a pod that stands still.
func (f *files) standing() ([]tree, inUse, error) {
	f.still, f.reusing = time.Now(), 0
	trees, err := f.host.trees(f.pod)
	if err != nil {
		return nil, inUse{}, err
	}
	used, err := f.inUse(trees)
	return trees, used, err
}

func compressed(w io.Writer, write func(*zstd.Encoder) error) error {
	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(filesWindow))
	if err != nil {
		return err
	}
	if err := write(z); err != nil {
		return err
	}
	return z.Close()
}

// uncompressed has read read what compressed has written, and comes to the end of r.
func uncompressed(r io.Reader, read func(io.Reader) error) error {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(filesWindow))
	if err != nil {
		return err
	}
	defer z.Close()
	if err := read(z); err != nil {
		return err
	}
	for _, r := range []io.Reader{z, r} {
		if _, err := io.Copy(io.Discard, r); err != nil {
			return err
		}
	}
	return nil
}

// inUse finds the files that the pod can write without a trace.
func (f *files) inUse(trees []tree) (inUse, error) {
	many := slices.ContainsFunc(trees, func(t tree) bool { return f.watches[t.name] != nil && f.last[t.name].Files() >= manyFiles })
	return f.host.filesInUse(f.pod, many)
}

func (f *files) pack(ctx context.Context, w io.Writer, trees []tree, used inUse) error {
	for _, t := range trees {
		if err := f.packTree(ctx, w, t, used); err != nil {
			return err
		}
	}
	for _, c := range f.pod.Containers {
		if err := f.packLog(w, c.Name); err != nil {
			return fmt.Errorf("packing the log of container %s: %w", c.Name, err)
		}
	}
	return wire.WriteFrame(w, frameEnd, nil)
}

// settle has what the pod has written to its files so far, while it runs, show in their times.
func (f *files) settle(ctx context.Context, trees []tree, lift func() (again func())) error {
	for name, v := range f.watches {
		v.followBlocks(f.last[name])
	}
	if err := f.protect(trees); err != nil {
		return err
	}
	now := time.Now()
	still, err := pause(ctx, f.host.runtime, f.pod.UID, lift)
	if earliest := now.Add(-longestWrite); still {
		f.still = now
		for _, v := range f.watches {
			err = errors.Join(err, v.stoodStill())
		}
	} else if f.still.Before(earliest) {
		f.still = earliest
	}
	return err
}

// protect has the next store through each shared mapping show in the file's time, as the first through a new one does anyway. For that all
// that is cached of a file system has to be written to its disk, of other pods too.
func (f *files) protect(trees []tree) error {
	if stores, err := f.host.storesToFiles(f.pod, trees); err != nil || !stores {
		return err
	}
	return syncTrees(trees)
}

func syncTrees(trees []tree) error {
	for _, t := range trees {
		if err := volumes.SyncFS(t.dir); err != nil {
			return err
		}
	}
	return nil
}

func (f *files) packTree(ctx context.Context, w io.Writer, t tree, used inUse) (err error) {
	if err := wire.WriteMessage(w, frameTree, section{Name: t.name}); err != nil {
		return err
	}
	hints := volumes.Hints{Force: used.mappedIn(t), Open: used.open, NoRenames: f.older, NoCopies: f.older || f.reusing <= 0}
	if v := f.watches[t.name]; v != nil {
		f.last[t.name], err = v.pack(ctx, w, f.last[t.name], hints)
	} else {
		f.last[t.name], _, err = hints.Pack(ctx, w, t.dir, f.last[t.name])
	}
	return err
}

// watch has the kernel tell what changes in the pod's volumes, until Close. Each pass is logged at that level. Done again it does nothing.
func (f *files) watch(level slog.Level) error {
	if f.watches != nil {
		return nil
	}
	trees, err := f.host.trees(f.pod)
	if err != nil {
		return err
	}
	f.watches = map[string]*volumeWatch{}
	for _, t := range slices.DeleteFunc(trees, tree.isRoot) {
		w, err := watchVolume(t.dir, f.host.log.With("pod", f.pod.Name, "tree", t.name), level)
		if err != nil {
			return errors.Join(err, f.Close())
		}
		f.watches[t.name] = w
	}
	return nil
}

// Close implements [migrate.Upper].
func (f *files) Close() (err error) {
	for _, w := range f.watches {
		err = errors.Join(err, w.close())
	}
	f.watches = nil
	return err
}

// packLog sends what a log has grown by. One that was begun anew is sent anew.
func (f *files) packLog(w io.Writer, container string) error {
	file, err := os.Open(f.host.runtime.LogFile(f.pod.UID, container))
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
	from := f.logs[container]
	if from.info == nil || !os.SameFile(from.info, info) || info.Size() < from.size {
		from = logMark{}
	}
	if err := wire.WriteMessage(w, frameLog, section{Name: container, Offset: from.size}); err != nil {
		return err
	}
	if _, err := file.Seek(from.size, io.SeekStart); err != nil {
		return err
	}
	f.logs[container] = logMark{info, info.Size()}
	return writeBody(w, func(b io.Writer) error {
		_, err := io.CopyN(b, file, info.Size()-from.size)
		return err
	})
}

// Files implements [migrate.Destination]. A description is compressed with zstd too: for each tree a section and what package volumes
// writes, and an end.
func (d destination) Files(ctx context.Context, p migrate.Plan) (func(io.Writer) error, error) {
	trees, err := d.trees(p.Pod)
	if err != nil {
		return nil, err
	}
	if err := d.bringNear(ctx, p.Pod, trees); err != nil {
		return nil, fmt.Errorf("taking the files that are here of the pod: %w", err)
	}
	all := map[string]volumes.Manifest{}
	if !p.Chunks { // an older source would misread it. Without it all crosses
		trees = nil
	}
	for _, t := range trees {
		if all[t.name], err = volumes.Describe(ctx, t.dir); err != nil {
			return nil, err
		}
	}
	return func(w io.Writer) error { return describe(w, all) }, nil
}

// describe writes a description of trees, by their names.
func describe(w io.Writer, trees map[string]volumes.Manifest) error {
	return compressed(w, func(z *zstd.Encoder) error {
		for name, m := range trees {
			if err := wire.WriteMessage(z, frameTree, section{Name: name}); err != nil {
				return err
			}
			if err := m.Write(z); err != nil {
				return err
			}
		}
		return wire.WriteFrame(z, frameEnd, nil)
	})
}

// bringNear makes of a pod's trees, which comes, what is nearest to what they are at its node: those of its standby, else those that it left here.
func (h *host) bringNear(ctx context.Context, p state.Pod, trees []tree) error {
	has, err := h.replicas.has(p.UID)
	if err != nil {
		return err
	}
	if has {
		return errors.Join(h.kept.drop(p.UID), h.replicas.copyTo(ctx, p, trees)) // in this order there is room
	}
	return h.kept.giveBack(ctx, p.UID, trees)
}

// Known implements [migrate.Upper].
func (f *files) Known(r io.Reader) error {
	if f.older { // its digests are others: all crosses
		_, err := io.Copy(io.Discard, r)
		return err
	}
	return uncompressed(r, func(z io.Reader) error {
		in := bufio.NewReaderSize(z, 64<<10)
		for {
			t, payload, err := wire.ReadFrame(in, maxData)
			if err != nil || t == frameEnd {
				return err
			}
			var s section
			if err := (wire.Message{Type: t, Body: payload}).Decode(&s); err != nil {
				return err
			}
			if f.last[s.Name], err = volumes.ReadManifest(in); err != nil {
				return err
			}
		}
	})
}

// ApplyUpper implements [migrate.Destination].
func (d destination) ApplyUpper(ctx context.Context, p migrate.Plan, r io.Reader) error {
	written, err := d.applyFilesWithinLimit(ctx, p.Pod, r)
	if err != nil {
		return err
	}
	if first := d.ahead.try(p.ID); !first {
		return nil
	}
	d.startAhead(ctx, p)
	if p.Terms.FilesLast || written < manyBytes {
		return nil
	}
	return d.keep(p.Pod) // now, or what the pod syncs when it runs here would wait for all of it
}

// manyBytes take a slow disk so long to write that clients would notice.
const manyBytes = 8 << 20

// landing is where a pod's files go to.
type landing struct {
	trees map[string]string // directories by the names of trees
	log   func(container string) string
	apply func(ctx context.Context, r io.Reader, dir string) error // of package volumes
}

// applyFiles makes of a pod's files here what a generation says.
func (h *host) applyFiles(ctx context.Context, p state.Pod, r io.Reader) error {
	to, err := h.landing(p)
	if err != nil {
		return err
	}
	return to.land(ctx, p, r)
}

// applyFilesWithinLimit is applyFiles for a pod that runs elsewhere, and can stay there. It says about how many bytes were written.
func (h *host) applyFilesWithinLimit(ctx context.Context, p state.Pod, r io.Reader) (written int64, err error) {
	to, err := h.landing(p)
	if err != nil {
		return 0, err
	}
	in := &metered{room: func() error { return h.withinLimit(ctx, 0, "the pod's files") }}
	to.apply = func(ctx context.Context, r io.Reader, dir string) error {
		return volumes.ApplyCounted(ctx, r, dir, in.count)
	}
	err = uncompressed(r, func(z io.Reader) error {
		in.r = z
		err := to.sections(ctx, p, in)
		return cmp.Or(in.err, err)
	})
	return in.all, err
}

// landing is the places of a pod's files on this host.
func (h *host) landing(p state.Pod) (landing, error) {
	trees, err := h.trees(p)
	return landing{dirsOf(trees), func(container string) string { return h.runtime.LogFile(p.UID, container) }, volumes.Apply}, err
}

func dirsOf(trees []tree) map[string]string {
	dirs := map[string]string{}
	for _, t := range trees {
		dirs[t.name] = t.dir
	}
	return dirs
}

// land reads a generation.
func (l landing) land(ctx context.Context, p state.Pod, r io.Reader) error {
	return uncompressed(r, func(z io.Reader) error { return l.sections(ctx, p, z) })
}

func (l landing) sections(ctx context.Context, p state.Pod, r io.Reader) error {
	for {
		t, payload, err := wire.ReadFrame(r, maxData)
		if err != nil || t == frameEnd {
			return err
		}
		var s section
		if err := (wire.Message{Type: t, Body: payload}).Decode(&s); err != nil {
			return err
		}
		switch {
		case t == frameTree && l.trees[s.Name] != "":
			err = l.apply(ctx, r, l.trees[s.Name])
		case t == frameLog && hasContainer(p, s.Name):
			err = writeLog(l.log(s.Name), s.Offset, &body{r: r, close: func() {}})
		default:
			err = fmt.Errorf("the pod has no files %q", s.Name)
		}
		if err != nil {
			return err
		}
	}
}

func hasContainer(p state.Pod, name string) bool {
	for _, c := range p.Containers {
		if c.Name == name {
			return true
		}
	}
	return false
}

// writeLog puts what has come of a log behind what came before.
func writeLog(path string, offset int64, r io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if offset < 0 || offset > info.Size() {
		return fmt.Errorf("a log of %d bytes can't go on at %d", info.Size(), offset)
	}
	if err := f.Truncate(offset); err != nil {
		return err
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return err
}
