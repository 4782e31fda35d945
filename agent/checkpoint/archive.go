package checkpoint

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// An archive is a zstd-compressed tar in the format that Podman, CRI-O and containerd share and checkpointctl reads
// (lib/metadata.go in github.com/checkpoint-restore/checkpointctl). That format holds one container; everything else
// goes below drover/.
//
//	drover/checkpoint.json   the record, with the size and digest of all files that follow
//	spec.dump, config.dump   the first container, for checkpointctl
//	stats-dump               the statistics of its dump
//	checkpoint/...           its images
//	drover/...               the other containers' images, and the pod's files
const (
	archiveRecord = "drover/" + record
	archiveImages = "checkpoint/"
	archiveOthers = "drover/"
	imagesPrefix  = "images/"
)

// A container's images may include these files. A restore doesn't need them; they are for inspecting an archive.
const (
	SpecFile  = "spec.dump"  // its OCI configuration
	StatsFile = "stats-dump" // CRIU's statistics
)

const (
	// maxRecord limits the size of a record, which holds a manifest of up to 1 MiB and the names of a few thousand
	// files.
	maxRecord = 8 << 20
	// maxFiles is far more than CRIU writes, which is about ten per process.
	maxFiles = 100_000
)

// containerConfig holds the fields of config.dump that apply here (ContainerConfig in lib/metadata.go).
type containerConfig struct {
	ID              string    `json:"id"`
	Name            string    `json:"name"`
	RootfsImageName string    `json:"rootfsImageName"`
	OCIRuntime      string    `json:"runtime"`
	CreatedTime     time.Time `json:"createdTime"`
	CheckpointedAt  time.Time `json:"checkpointedTime"`
}

// first returns the container whose images go into the standard part of an archive.
func (c Checkpoint) first() (state.Container, error) {
	for _, one := range c.Pod.Containers {
		for _, f := range c.Files {
			if strings.HasPrefix(f.Path, imagesPrefix+one.Name+"/") {
				return one, nil
			}
		}
	}
	return state.Container{}, errors.New("it has no container images")
}

// inArchive returns the path of a checkpoint's file in an archive whose first container has that name.
func inArchive(file, first string) string {
	if rest, ok := strings.CutPrefix(file, imagesPrefix+first+"/"); ok {
		return archiveImages + rest
	}
	return archiveOthers + file
}

// Export writes a checkpoint as an archive.
func (s *Store) Export(ctx context.Context, name string, w io.Writer) error {
	c, err := s.Get(name)
	if err == nil {
		err = s.export(ctx, c, w)
	}
	if err != nil {
		return fmt.Errorf("exporting checkpoint %s: %w", name, err)
	}
	return nil
}

func (s *Store) export(ctx context.Context, c Checkpoint, w io.Writer) error {
	first, err := c.first()
	if err != nil {
		return err
	}
	spec, err := s.spec(c, first)
	if err != nil {
		return err
	}
	packed, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	a := archiver{tar.NewWriter(packed), c.Taken}
	config := containerConfig{
		ID: c.Pod.UID + "." + first.Name, Name: first.Name, RootfsImageName: first.Image, OCIRuntime: "runc", CreatedTime: c.Pod.Created, CheckpointedAt: c.Taken,
	}
	err = errors.Join(a.value(archiveRecord, c), a.value(SpecFile, spec), a.value("config.dump", config), a.dir(archiveImages))
	for _, f := range c.Files {
		name, from := inArchive(f.Path, first.Name), filepath.Join(s.Dir(c.Name), filepath.FromSlash(f.Path))
		if err == nil && name == archiveImages+StatsFile {
			err = a.file(ctx, StatsFile, from, f.Size)
		}
		if err == nil {
			err = a.file(ctx, name, from, f.Size)
		}
	}
	return errors.Join(err, a.tar.Close(), packed.Close())
}

// spec returns a container's configuration, with the annotations in which checkpointctl finds names. For a checkpoint
// of an older release it has only the annotations.
func (s *Store) spec(c Checkpoint, of state.Container) (specs.Spec, error) {
	spec := specs.Spec{Version: specs.Version}
	f, err := os.Open(filepath.Join(s.Dir(c.Name), imagesPrefix, of.Name, SpecFile))
	if err == nil {
		err = errors.Join(json.NewDecoder(io.LimitReader(f, maxRecord)).Decode(&spec), f.Close())
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return spec, fmt.Errorf("reading the configuration of container %s: %w", of.Name, err)
	}
	spec.Annotations = map[string]string{
		"io.kubernetes.cri.container-name": of.Name, "io.kubernetes.cri.sandbox-name": c.Pod.Name, "io.kubernetes.cri.sandbox-namespace": "default",
	}
	return spec, nil
}

type archiver struct {
	tar *tar.Writer
	at  time.Time
}

func (a archiver) dir(name string) error {
	return a.tar.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o700, ModTime: a.at})
}

func (a archiver) value(name string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := a.header(name, int64(len(data))); err != nil {
		return err
	}
	_, err = a.tar.Write(data)
	return err
}

func (a archiver) header(name string, size int64) error {
	return a.tar.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o600, ModTime: a.at})
}

func (a archiver) file(ctx context.Context, name, from string, size int64) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := a.header(name, size); err != nil {
		return err
	}
	_, err = io.Copy(a.tar, &ctxReader{ctx, f})
	return err
}

// Import creates a checkpoint from an archive that Export wrote. A name other than "" renames it. Import takes only the
// files that the archive's record lists, and verifies their size and digest. It calls allow before it writes anything.
func (s *Store) Import(ctx context.Context, name string, r io.Reader, allow func(Checkpoint) error) (Checkpoint, error) {
	c, err := s.importFrom(ctx, name, r, allow)
	if err != nil {
		return c, fmt.Errorf("importing a checkpoint: %w", err)
	}
	return c, nil
}

func (s *Store) importFrom(ctx context.Context, name string, r io.Reader, allow func(Checkpoint) error) (c Checkpoint, err error) {
	in, err := decompressed(&ctxReader{ctx, r})
	if err != nil {
		return c, err
	}
	defer in.Close()
	t := tar.NewReader(in)
	h, err := t.Next()
	if err != nil {
		return c, fmt.Errorf("it is not an archive: %w", err)
	}
	if h.Name != archiveRecord || h.Size > maxRecord {
		return c, fmt.Errorf("not a drover archive: its first entry is %q, not %s", h.Name, archiveRecord)
	}
	if err := json.NewDecoder(t).Decode(&c); err != nil {
		return c, fmt.Errorf("reading its record: %w", err)
	}
	if err := c.check(); err != nil {
		return c, err
	}
	if err := allow(c); err != nil {
		return c, err
	}
	if name == "" {
		name = c.Name
	}
	d, err := s.Draft(name, c.Size())
	if err != nil {
		return c, err
	}
	if err = d.fill(t, c); err == nil {
		c.Name = name
		err = d.commit(c, true)
	}
	if err != nil {
		return c, errors.Join(err, d.Discard())
	}
	return c, nil
}

// check refuses a record that Export would not have written.
func (c Checkpoint) check() error {
	if len(c.Files) > maxFiles {
		return fmt.Errorf("it has %d files, more than %d", len(c.Files), maxFiles)
	}
	known, total := map[string]bool{}, int64(0)
	for _, f := range c.Files {
		if !filepath.IsLocal(f.Path) || path.Clean(f.Path) != f.Path || f.Path == record || known[f.Path] {
			return fmt.Errorf("it can't have a file %q", f.Path)
		}
		if f.Size < 0 || total+f.Size < total {
			return fmt.Errorf("file %s can't have %d bytes", f.Path, f.Size)
		}
		known[f.Path], total = true, total+f.Size
	}
	return nil
}

// fill extracts every file that c lists.
func (d *Draft) fill(t *tar.Reader, c Checkpoint) error {
	first, err := c.first()
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	left := map[string]File{}
	for _, f := range c.Files {
		left[inArchive(f.Path, first.Name)] = f
	}
	for len(left) > 0 {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("it lacks %d of its files", len(left))
		}
		if err != nil {
			return err
		}
		f, ok := left[h.Name]
		if !ok {
			continue // only other tools need it
		}
		delete(left, h.Name)
		if err := writeFile(root, f, 0, t); err != nil {
			return fmt.Errorf("file %s: %w", f.Path, err)
		}
	}
	return nil
}

// writeFile writes a file and verifies it against f. The first arrived bytes are already there, and r has the rest.
func writeFile(root *os.Root, f File, arrived int64, r io.Reader) error {
	if err := root.MkdirAll(path.Dir(f.Path), 0o700); err != nil {
		return err
	}
	out, err := root.OpenFile(f.Path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	sum := sha256.New()
	var n int64
	if _, err = io.CopyN(sum, out, arrived); err == nil && arrived > 0 {
		err = out.Truncate(arrived)
	}
	if err == nil {
		n, err = io.Copy(io.MultiWriter(&flushed{out, arrived, arrived}, sum), io.LimitReader(r, f.Size-arrived+1))
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	if arrived+n != f.Size || state.Digest("sha256:"+hex.EncodeToString(sum.Sum(nil))) != f.Digest {
		return errors.New("it is damaged: its size or digest is not what the record says")
	}
	return nil
}

// flushed starts writeback as data is written, so that little is left for the final sync.
type flushed struct {
	*os.File
	size, begun int64 // bytes written, and bytes whose writeback has started
}

// flushAfter is how many bytes are written back at a time.
const flushAfter = 8 << 20

func (f *flushed) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.size += int64(n)
	if f.size-f.begun >= flushAfter { // the final sync reports any error
		_ = unix.SyncFileRange(int(f.Fd()), f.begun, f.size-f.begun, unix.SYNC_FILE_RANGE_WRITE)
		f.begun = f.size
	}
	return n, err
}

// decompressed returns the tar in r, which a user may already have decompressed.
func decompressed(r io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReaderSize(r, 256<<10)
	head, err := b.Peek(4)
	if err != nil {
		return nil, fmt.Errorf("it is not an archive: %w", err)
	}
	if !bytes.Equal(head, []byte{0x28, 0xb5, 0x2f, 0xfd}) { // RFC 8878
		return io.NopCloser(b), nil
	}
	z, err := zstd.NewReader(b, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		return nil, err
	}
	return z.IOReadCloser(), nil
}
