package volumes

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// WriteTar writes a directory that does not change as a tar in the POSIX format. It follows no link, and leaves out sockets and
// overlayfs's whiteouts. It calls check before it writes the end marker, without which [ReadTar] refuses the tar.
func WriteTar(ctx context.Context, w io.Writer, dir string, check func() error) error {
	all, err := Scan(ctx, dir)
	if err != nil {
		return err
	}
	t, err := openTree(dir)
	if err != nil {
		return err
	}
	defer t.close()
	archive, firstNames := tar.NewWriter(w), map[uint64]string{}
	for _, name := range all.order {
		if r := all.files[name]; r.kind() != unix.S_IFSOCK && !r.isWhiteout() {
			if err := t.addToTar(ctx, archive, name, r, firstNames); err != nil {
				return fmt.Errorf("%s: %w", shorten(name), err)
			}
		}
	}
	if err := check(); err != nil {
		return err
	}
	return archive.Close()
}

func (t *tree) addToTar(ctx context.Context, archive *tar.Writer, name string, r record, firstNames map[uint64]string) error {
	e := &entry{path: name}
	if err := errors.Join(context.Cause(ctx), t.complete(e, r)); err != nil {
		return err
	}
	h := &tar.Header{
		Format: tar.FormatPAX, Name: name, Linkname: e.link, Mode: int64(e.mode & 0o7777), Uid: int(e.uid), Gid: int(e.gid),
		ModTime: time.Unix(e.mtime.Unix()), Devmajor: int64(unix.Major(r.rdev)), Devminor: int64(unix.Minor(r.rdev)), PAXRecords: map[string]string{},
		Typeflag: map[uint32]byte{
			unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink,
			unix.S_IFCHR: tar.TypeChar, unix.S_IFBLK: tar.TypeBlock, unix.S_IFIFO: tar.TypeFifo,
		}[r.kind()],
	}
	if first, seen := firstNames[r.ino]; r.linked() && seen {
		h.Typeflag, h.Linkname = tar.TypeLink, first
		return archive.WriteHeader(h)
	} else if r.linked() {
		firstNames[r.ino] = name
	}
	for _, x := range e.xattrs {
		h.PAXRecords[xattrRecord+strings.ReplaceAll(strings.ReplaceAll(x.name, "%", "%25"), "=", "%3D")] = string(x.value)
	}
	if r.isDir() {
		h.Name += "/"
	}
	if h.Typeflag != tar.TypeReg {
		return archive.WriteHeader(h)
	}
	f, err := t.openRecorded(name, r)
	if err != nil {
		return err
	}
	defer f.Close()
	h.Size = r.size
	if err := archive.WriteHeader(h); err != nil {
		return err
	}
	_, err = io.CopyN(archive, &contextReader{ctx, f}, r.size)
	return err
}

// maxArchive limits the content of a volume's tar. It is ext4's largest file, because holes count.
const maxArchive = 16 << 40

// ReadTar unpacks a plain, gzip or zstd tar into an empty directory, and keeps all paths inside it. It calls space every few MiB,
// and stops if that fails. It does not sync to disk: see SyncFS.
func ReadTar(ctx context.Context, r io.Reader, dir string, space func() error) error {
	in := &input{ctx: ctx, r: r, space: func(context.Context, int64) error { return space() }}
	plain, err := decompress(bufio.NewReaderSize(in, 64<<10))
	if err != nil {
		return in.because(err)
	}
	defer plain.Close()
	limits := Limits{Bytes: maxArchive}.withDefaults()
	content := &unpacked{r: plain, packed: in, limits: limits}
	if _, err = unpack(ctx, endless{content}, dir, limits, volumeTar); err == nil {
		if _, err = io.Copy(padding{}, content); err != nil { // this also verifies the compression's checksum
			err = corrupt(err)
		}
	}
	return in.because(explainFull(err, dir))
}

// endless makes an error of the input's end. Package tar would accept a tar that is cut between two entries.
type endless struct{ io.Reader }

func (e endless) Read(b []byte) (int, error) {
	n, err := e.Reader.Read(b)
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: it is cut short, or no tar", ErrCorrupt)
	}
	return n, err
}

// padding accepts only the zeros that may follow a tar. Anything else would be files that nobody unpacks.
type padding struct{}

func (padding) Write(b []byte) (int, error) {
	if !allZero(b) {
		return 0, fmt.Errorf("%w: more data follows the end of the tar", ErrCorrupt)
	}
	return len(b), nil
}
