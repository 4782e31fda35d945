package volumes

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// Layers returns the layers in the store, sorted.
func (s *Store) Layers() ([]state.Digest, error) {
	entries, err := os.ReadDir(filepath.Join(s.dir, "blobs/sha256"))
	if err != nil {
		return nil, fmt.Errorf("listing layers: %w", err)
	}
	var layers []state.Digest
	for _, e := range entries {
		hex, blob := strings.CutSuffix(e.Name(), ".tar.zst")
		if layer := state.Digest("sha256:" + hex); blob && s.Has(layer) {
			layers = append(layers, layer)
		}
	}
	return layers, nil
}

// Verify reads a layer from disk, both the compressed blob and the unpacked files, and returns the number of bytes read. It
// returns an ErrCorrupt that describes the damage, or ErrNotFound.
func (s *Store) Verify(ctx context.Context, layer state.Digest) (read int64, err error) {
	blob, err := os.Open(s.blobPath(layer))
	if errors.Is(err, fs.ErrNotExist) || err == nil && !s.Has(layer) {
		err = ErrNotFound
	}
	if err != nil {
		return 0, fmt.Errorf("verifying layer %s: %w", layer.Short(), err)
	}
	defer blob.Close()
	tree, err := openTree(s.layerPath(layer))
	if err != nil {
		return 0, fmt.Errorf("verifying layer %s: %w", layer.Short(), err)
	}
	defer tree.close()
	// Files that can't be opened are reported below.
	_, _ = DropCache(ctx, s.blobPath(layer)), DropCache(ctx, s.layerPath(layer))
	in, c := &input{ctx: ctx, r: blob}, comparison{tree: tree, wrong: map[string]string{}}
	got, err := s.compare(ctx, in, &c)
	switch {
	case ctx.Err() != nil:
		return in.read + c.read, context.Cause(ctx)
	case in.err != nil:
		err = fmt.Errorf("%w: its packed form can't be read: %w", ErrCorrupt, in.err)
	case err != nil || got != layer: // the tar reader's error would not help the user
		err = fmt.Errorf("%w: its packed form has another content", ErrCorrupt)
	default:
		err = c.verdict()
	}
	if _, notes := s.readNotes(layer); err == nil {
		err = notes
	}
	if err != nil && !s.Has(layer) {
		err = fmt.Errorf("layer %s: %w: it was removed meanwhile", layer.Short(), ErrNotFound)
	}
	return in.read + c.read, err
}

// compare reads a packed layer to its end and returns its digest.
func (s *Store) compare(ctx context.Context, in *input, c *comparison) (state.Digest, error) {
	plain, err := newZstdReader(in)
	if err != nil {
		return "", err
	}
	defer plain.Close()
	hash := sha256.New()
	bound := &unpacked{r: io.TeeReader(plain, hash), packed: in, limits: s.limits}
	var marks whiteouts
	if err := eachEntry(ctx, bound, s.limits, layerTar, &marks, c.entry); err != nil {
		return "", err
	}
	for _, name := range marks.outermost() {
		c.whiteout(name)
	}
	_, err = io.Copy(io.Discard, bound)
	return state.Digest(fmt.Sprintf("sha256:%x", hash.Sum(nil))), err
}

// A comparison checks a tree against a tar: the types, modes, owners and content of files. The file system's own checksums
// cover the other metadata.
type comparison struct {
	*tree
	read      int64
	wrong     map[string]string // reason by path; a later entry for the same path clears it
	want, got [64 << 10]byte
}

// maxWrong limits how many differing files are recorded.
const maxWrong = 1000

func (c *comparison) verdict() error {
	if len(c.wrong) == 0 {
		return nil
	}
	names := make([]string, 0, len(c.wrong))
	for name := range c.wrong {
		names = append(names, name)
	}
	slices.Sort(names)
	why := fmt.Sprintf("%s %s", shorten(names[0]), c.wrong[names[0]])
	if len(names) > 1 {
		why += fmt.Sprintf(", and %d more", len(names)-1)
	}
	return fmt.Errorf("%w: %s", ErrCorrupt, why)
}

func (c *comparison) entry(e *entry, content io.Reader) error {
	if inAUFSLinks(e.path) {
		return nil
	}
	delete(c.wrong, e.path)
	if !e.isDir() { // it replaces a directory with all that was in it
		for name := range c.wrong {
			if strings.HasPrefix(name, e.path+"/") {
				delete(c.wrong, name)
			}
		}
	}
	why, err := c.differs(e, content)
	if why != "" && len(c.wrong) < maxWrong {
		c.wrong[e.path] = why
	}
	return err
}

// differs describes how a file differs from e, or returns "". Errors come only from reading the tar.
func (c *comparison) differs(e *entry, content io.Reader) (string, error) {
	st, err := c.stat(e.path)
	switch {
	case err != nil:
		return "can't be found: " + err.Error(), nil
	case e.hard:
		return "", nil // the link's target is checked as its own entry
	case st.Mode&unix.S_IFMT != e.kind():
		return "is of another type", nil
	case st.Uid != e.uid, st.Gid != e.gid, e.kind() != unix.S_IFLNK && st.Mode != e.mode:
		return "has another owner or mode", nil
	case (e.kind() == unix.S_IFCHR || e.kind() == unix.S_IFBLK) && uint64(st.Rdev) != e.rdev: //nolint:unconvert // types differ by architecture
		return "is another device", nil
	case e.kind() == unix.S_IFLNK:
		parent, base, err := c.parent(e.path)
		if err != nil {
			return "can't be found: " + err.Error(), nil
		}
		if to, err := os.Readlink(procPath(parent, base)); err != nil || to != e.link {
			return "leads elsewhere", nil
		}
	case e.kind() == unix.S_IFREG:
		return c.content(e, content)
	}
	return "", nil
}

func (c *comparison) content(e *entry, content io.Reader) (string, error) {
	f, err := c.openRegular(e.path, unix.O_RDONLY, func(*unix.Stat_t) error { return nil })
	if err != nil {
		return "can't be opened: " + err.Error(), nil
	}
	defer f.Close()
	for {
		n, wantErr := io.ReadFull(content, c.want[:])
		if wantErr != nil && !isEnd(wantErr) {
			return "", corrupt(wantErr)
		}
		m, gotErr := io.ReadFull(f, c.got[:])
		c.read += int64(m)
		switch {
		case gotErr != nil && !isEnd(gotErr):
			return "can't be read: " + gotErr.Error(), nil
		case !bytes.Equal(c.want[:n], c.got[:m]):
			return "has another content", nil
		case wantErr != nil:
			return "", nil
		}
	}
}

func isEnd(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

// whiteout checks that a whiteout still exists.
func (c *comparison) whiteout(name string) {
	if _, err := c.stat(name); err != nil && len(c.wrong) < maxWrong {
		c.wrong[name] = "is not hidden any more"
	}
}

func (c *comparison) stat(name string) (st unix.Stat_t, err error) {
	parent, base, err := c.parent(name)
	if err == nil {
		err = unix.Fstatat(parent, base, &st, unix.AT_SYMLINK_NOFOLLOW)
	}
	return st, err
}

// DropCache evicts a file, or all files below a directory, from the page cache, except for mapped pages. Verifying cached data
// would say nothing about the disk. The directory may change meanwhile.
func DropCache(ctx context.Context, root string) error {
	return filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			err = dropPages(path)
		}
		if path != root {
			err = unlessGone(err)
		}
		return cmp.Or(context.Cause(ctx), err)
	})
}

func dropPages(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}
