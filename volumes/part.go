package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// errBeyond means that a change affects more than the touched files, so a full scan is needed.
var errBeyond = errors.New("more has changed than was looked at")

// A part is the subset of a directory that may have changed since a round: touched files, files marked unsure, and the direct
// children of such directories. It is packed as if it were the whole directory.
type part struct {
	dir    string
	whole  Manifest
	before Manifest
	now    scanner
	listed map[string]bool // directories
}

// scanPart scans the part that may have changed. It does not modify since.
func scanPart(ctx context.Context, dir string, since Manifest, touched Inodes) (*part, error) {
	t, err := openTree(dir)
	if err != nil {
		return nil, err
	}
	defer t.close()
	p := &part{dir: dir, whole: since, now: scanner{ctx: ctx, started: time.Now(), Manifest: Manifest{files: map[string]record{}}}}
	p.choose(touched)
	for _, name := range p.before.order {
		if err := p.look(t, name); err != nil {
			return nil, err
		}
	}
	for name, r := range p.now.files {
		if old := p.before.files[name]; r.linked() && !touched[r.ino] && !r.same(old) { // its other names may be anywhere
			return nil, errBeyond
		}
	}
	slices.SortFunc(p.now.order, comparePaths)
	return p, nil
}

// choose selects the part's files from the previous manifest.
func (p *part) choose(touched Inodes) {
	files := map[string]record{".": p.whole.files["."]}
	p.listed = map[string]bool{}
	for name, r := range p.whole.files {
		// An unsure file that was already read can wait. A process that wrote to it again either still has it open, or the
		// kernel reports the close. That report may come late if the process is exiting.
		if touched[r.ino] || r.unsure && !p.whole.has.files[name].followed {
			files[name] = r
			if r.isDir() {
				p.listed[name] = true
			}
		}
	}
	if len(p.listed) > 0 {
		for _, name := range p.whole.order {
			if p.listed[parentOf(name)] {
				files[name] = p.whole.files[name]
			}
		}
	}
	p.addNames(files, touched)
	p.before = Manifest{files: files, order: slices.SortedFunc(maps.Keys(files), comparePaths), round: p.whole.round, has: p.whole.has}
}

// addNames adds the other names of hard-linked files and marks those files as touched.
func (p *part) addNames(files map[string]record, touched Inodes) {
	linked := Inodes{}
	for _, r := range files {
		if r.linked() && !touched[r.ino] {
			linked[r.ino], touched[r.ino] = true, true
		}
	}
	if len(linked) == 0 {
		return
	}
	for name, r := range p.whole.files {
		if linked[r.ino] {
			files[name] = r
		}
	}
}

// look records the current state of a known name.
func (p *part) look(t *tree, name string) error {
	dir, base, err := t.parent(name)
	if err != nil {
		return err
	}
	old := p.before.files[name]
	if !old.isDir() {
		return p.now.file(dir, base, name)
	}
	r, err := recordAt(dir, base, p.now.started)
	if err != nil {
		return err
	}
	if !r.is(old) || !r.isDir() || !p.listed[name] && !r.same(old) { // everything below it may be gone
		return errBeyond
	}
	if p.now.add(name, r); !p.listed[name] {
		return nil
	}
	return p.list(t, name)
}

// list records the new entries of a directory.
func (p *part) list(t *tree, name string) error {
	fd, err := t.open(name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return err
	}
	for _, base := range names {
		child := strings.TrimPrefix(name+"/", "./") + base
		if _, known := p.before.files[child]; known {
			continue
		}
		if err := p.now.file(fd, base, child); err != nil {
			return err
		}
	}
	return nil
}

// pack writes the part's changes and returns the updated manifest of the whole directory.
func (p *part) pack(ctx context.Context, w io.Writer, hints Hints) (Manifest, Stats, error) {
	now, stats, err := packScanned(ctx, w, p.dir, p.before, p.now.Manifest, hints)
	if err != nil {
		return Manifest{}, stats, fmt.Errorf("packing %s: %w", p.dir, err)
	}
	whole, gone := p.whole, map[string]bool{}
	for _, name := range p.before.order {
		if _, there := now.files[name]; !there {
			gone[name] = true
			delete(whole.files, name)
		}
	}
	whole.order = slices.DeleteFunc(whole.order, func(name string) bool { return gone[name] })
	for _, name := range now.order {
		if _, had := whole.files[name]; !had {
			whole.order = append(whole.order, name)
		}
		whole.files[name] = now.files[name]
	}
	whole.round = now.round
	return whole, stats, nil
}

// parentOf is path.Dir for a clean path, without the cost of cleaning it again.
func parentOf(name string) string {
	if parent, _, ok := strings.CutLast(name, "/"); ok {
		return parent
	}
	return "."
}

// comparePaths sorts paths in scan order: a directory is followed directly by its contents.
func comparePaths(a, b string) int {
	switch {
	case a == b:
		return 0
	case a == ".":
		return -1
	case b == ".":
		return 1
	}
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		default:
			return int(a[i]) - int(b[i])
		}
	}
	return len(a) - len(b)
}
