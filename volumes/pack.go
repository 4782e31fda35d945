package volumes

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Stats describes one round.
type Stats struct {
	Scanned  int   // files of any type that were scanned
	Compared int   // scanned files that may have changed since the previous round
	Shipped  int   // compared files that were written to the snapshot
	Deleted  int   // paths that the snapshot deletes, not counting their contents
	Read     int64 // bytes of content read for comparison
	Reused   int64 // bytes of Read that the receiver copies from its other files
	Bytes    int64 // length of the snapshot
}

// Pack writes a snapshot of the changes in an upper since an earlier round, or of everything if since is the zero Manifest. It
// returns the Manifest for the next round; since must not be used again. For a changed file it writes only the blocks that the
// receiver has neither in that file nor as a chunk of another. The pod may keep running: the next round picks up what changes
// during this one. A round with the pod stopped makes the copy exact.
//
// force, if not nil, selects files to compare even if they look unchanged. It is meant for files that a process has mapped
// shared and writable, because stores through a mapping may not update the file's times. If there are such files, call SyncFS
// before the round.
//
// After an error the receiver's state is unknown: start again with the zero Manifest.
func Pack(ctx context.Context, w io.Writer, upper string, since Manifest, force func(path string) bool) (Manifest, Stats, error) {
	return Hints{Force: force}.Pack(ctx, w, upper, since)
}

// Pack is [Pack] with hints. It scans all files and ignores h.Open.
func (h Hints) Pack(ctx context.Context, w io.Writer, upper string, since Manifest) (now Manifest, stats Stats, err error) {
	if now, err = scan(ctx, upper, len(since.files)); err == nil {
		now, stats, err = packScanned(ctx, w, upper, since, now, h)
	}
	if err != nil {
		return Manifest{}, stats, fmt.Errorf("packing %s: %w", upper, err)
	}
	return now, stats, nil
}

// packScanned writes the differences between two scans of an upper.
func packScanned(ctx context.Context, w io.Writer, upper string, since, now Manifest, hints Hints) (Manifest, Stats, error) {
	t, err := openTree(upper)
	if err != nil {
		return Manifest{}, Stats{}, err
	}
	defer t.close()
	buffered := bufio.NewWriterSize(w, 64<<10)
	frames, err := newFrameWriter(buffered)
	if err != nil {
		return Manifest{}, Stats{}, err
	}
	now.has = since.has
	if now.has == nil {
		now.has = newContents()
	}
	p := &packer{
		tree: t, upper: upper, ctx: ctx, hints: hints, out: frames, since: since, now: now, has: now.has, names: make(map[uint64]string), kept: make(map[string]bool),
		ahead: readAhead{opened: make(map[string]*os.File)}, chunks: chunks{has: now.has},
	}
	p.stats.Scanned = len(now.files)
	err = p.run()
	if err == nil {
		p.now.round, err = frames.end()
	}
	err = errors.Join(err, buffered.Flush())
	p.stats.Bytes = frames.written
	return p.now, p.stats, err
}

type packer struct {
	*tree
	upper  string
	ctx    context.Context
	out    *frameWriter
	hints  Hints
	since  Manifest
	now    Manifest
	has    *contents
	stats  Stats
	ahead  readAhead
	chunks chunks
	names  map[uint64]string // by inode: the first name shipped of each hard-linked file
	kept   map[string]bool   // which of those the receiver already had
	// The names of each hard-linked file, in now and in since respectively. Both are nil until needed.
	groups, links map[uint64][]string
	due           *entry // the current file's entry, if it is not written yet
	chunk         []byte
}

func (p *packer) run() error {
	base, err := p.since.base()
	if err != nil {
		return err
	}
	if err := p.out.frame(frameBase, base); err != nil {
		return err
	}
	if err := p.shipNames(); err != nil {
		return err
	}
	changed := p.now.changed(p.since, p.hints.Force)
	if !p.hints.NoCopies {
		changed = p.originalsFirst(changed)
	}
	defer p.ahead.close()
	for i, name := range changed {
		if p.ctx.Err() != nil {
			return context.Cause(p.ctx)
		}
		p.readAheadFrom(changed, i)
		p.chunks.pending = changed[i:]
		p.stats.Compared++
		err := p.ship(name, p.now.files[name])
		if err != nil && !isGone(err) {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err != nil {
			p.missed(name)
		}
	}
	return nil
}

// missed records that a file disappeared between the scan and its turn. The receiver still has its old version, if any. The
// sums of a file without hard links are kept, because it may only have been renamed.
func (p *packer) missed(name string) {
	r, old := p.now.files[name], p.since.files[name]
	r.unsure = true
	p.now.files[name] = r
	had, ok := p.has.files[name]
	if !ok || !r.isPlain() || !old.isPlain() {
		delete(p.has.files, name)
		return
	}
	had.followed = false
	p.has.files[name] = had
}

// base is the payload of the base frame of a snapshot since m.
func (m Manifest) base() ([]byte, error) {
	switch {
	case len(m.files) == 0:
		return nil, nil
	case m.round == "":
		return make([]byte, 32), nil
	}
	return hex.DecodeString(hexOf(m.round))
}

// gone returns the sorted paths that are in since but not in m. It omits paths below a directory that is gone too.
func (m Manifest) gone(since Manifest) []string {
	var gone []string
	for name := range since.files {
		if _, there := m.files[name]; there {
			continue
		}
		if m.has != nil {
			delete(m.has.files, name)
		}
		parent := path.Dir(name)
		_, was := since.files[parent]
		if _, is := m.files[parent]; was && !is {
			continue
		}
		gone = append(gone, name)
	}
	slices.Sort(gone)
	return gone
}

// changed returns, in order, the paths to ship to a receiver that has since. All names of a hard-linked file are shipped
// together: the receiver recreates the file, and every name must then refer to the new one.
func (m Manifest) changed(since Manifest, force func(string) bool) []string {
	differs := make(map[string]bool)
	linked := make(map[uint64]bool)
	for _, name := range m.order {
		r := m.files[name]
		old, was := since.files[name]
		forced := force != nil && r.kind() == unix.S_IFREG && force(name)
		if forced {
			// The file may get more stores and be unmapped before the next round, so that round must check it too.
			r.unsure = true
			m.files[name] = r
		}
		if !was || forced || !r.same(old) {
			differs[name] = true
			if r.linked() {
				linked[r.ino] = true
			}
		}
	}
	var changed []string
	for _, name := range m.order {
		r := m.files[name]
		if differs[name] || r.linked() && linked[r.ino] {
			changed = append(changed, name)
		}
	}
	return changed
}

// ship writes the parts of one file that the receiver lacks. The error shows whether the file has disappeared. A directory is
// written even then, because its children need it.
func (p *packer) ship(name string, r record) error {
	if r.linked() {
		first, err := p.first(name, r)
		if err != nil || first != "" {
			return err
		}
	}
	e := &entry{path: name, mode: r.mode, uid: r.uid, gid: r.gid, rdev: r.rdev, mtime: r.mtime}
	err := p.complete(e, r)
	if err != nil && (!isGone(err) || !r.isDir()) {
		return err
	}
	if r.kind() == unix.S_IFREG {
		err = p.shipContent(e, r)
	} else {
		err = errors.Join(err, p.shipEntry(e, r))
	}
	if err == nil && r.linked() {
		p.names[r.ino] = name
	}
	return err
}

// first ships name as a hard link if another name of the file was shipped before, or if the receiver has the file under another
// name. It returns that other name, or "" if name is the first.
func (p *packer) first(name string, r record) (string, error) {
	first, ok := p.names[r.ino]
	if !ok {
		if p.groups == nil {
			p.groups = p.now.groups()
		}
		for _, other := range p.groups[r.ino] {
			if _, had := p.base(other, r); !had || r.kind() != unix.S_IFREG {
				continue
			}
			if other == name {
				return "", nil
			}
			if err := p.ship(other, p.now.files[other]); err != nil && !isGone(err) {
				return "", err
			}
			if first, ok = p.names[r.ino]; ok {
				break
			}
		}
	}
	if !ok || first == name {
		return first, nil
	}
	return first, p.shipLink(name, first)
}

// shipEntry writes a file that has no content, unless the receiver already has it.
func (p *packer) shipEntry(e *entry, r record) error {
	now := content{entry: p.has.key.sum(e.encode(nil))}
	had, ok := p.has.files[e.path]
	p.has.files[e.path] = now
	old := p.since.files[e.path]
	if ok && had.entry == now.entry && !r.linked() && !old.linked() && !p.hints.KeepInodes {
		return nil
	}
	return p.entry(e)
}

// shipLink writes a hard link, unless the receiver already has it.
func (p *packer) shipLink(name, first string) error {
	_, had := p.has.files[name]
	p.has.files[name] = p.has.files[first]
	old, of := p.since.files[name], p.since.files[first]
	if had && p.kept[first] && old.linked() && of.linked() && old.ino == of.ino { // a scan may have predated the link
		return nil
	}
	return p.entry(&entry{path: name, hard: true, link: first})
}

func (p *packer) entry(e *entry) error {
	p.stats.Shipped++
	if p.hints.KeepInodes && !e.hard {
		if e.ino = p.shownInode(e); p.hints.KeepBirths {
			e.xattrs = withBirth(e.xattrs, p.now.files[e.path].born)
		}
	}
	return p.out.frame(frameEntry, e.encode(nil))
}

// complete fills in e with the file's current metadata, link target and extended attributes.
func (t *tree) complete(e *entry, r record) error {
	dir, base, err := t.parent(e.path)
	if err != nil {
		return err
	}
	now, err := statAt(dir, base)
	if err != nil {
		return err
	}
	if !r.is(now.scanned(time.Time{})) || now.kind() != r.kind() || now.rdev != r.rdev {
		return unix.ENOENT // the file was replaced
	}
	e.mode, e.uid, e.gid, e.mtime = now.mode, now.uid, now.gid, now.mtime
	if r.kind() == unix.S_IFLNK {
		buf := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(dir, base, buf)
		if err != nil {
			if errors.Is(err, unix.EINVAL) {
				err = unix.ENOENT
			}
			return err
		}
		e.link = string(buf[:n])
	}
	e.xattrs, err = readXattrs(procPath(dir, base))
	return err
}

// nextData finds the next extent of f that is not a hole. If there is none, data is larger than any file size.
func nextData(f *os.File, at int64) (data, hole int64, err error) {
	const beyond = 1<<63 - 1
	fd := int(f.Fd())
	data, err = unix.Seek(fd, at, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return beyond, beyond, nil
	case errors.Is(err, unix.EINVAL):
		return at, beyond, nil // the file system does not support holes
	case err != nil:
		return 0, 0, err
	}
	hole, err = unix.Seek(fd, data, unix.SEEK_HOLE)
	if errors.Is(err, unix.ENXIO) { // truncated meanwhile
		return beyond, beyond, nil
	}
	return data, hole, err
}
