package pod

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// CopyFrom writes a tar archive of a file or directory in a running container. If path itself is a symbolic link, it is
// followed. Entry names start with the last element of path.
func (r *Runtime) CopyFrom(ctx context.Context, uid, container, path string, w io.Writer) error {
	err := r.inside(uid, container, func(descriptors *os.File) error {
		resolved, err := filepath.EvalSymlinks(filepath.Join("/", path))
		if err != nil {
			return err
		}
		buffered := bufio.NewWriterSize(w, 1<<18)
		t := tar.NewWriter(buffered)
		base := filepath.Base(filepath.Join("/", path))
		err = filepath.WalkDir(resolved, func(at string, entry fs.DirEntry, err error) error {
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			name := filepath.Join(base, strings.TrimPrefix(at, resolved))
			return copyOut(descriptors, t, at, strings.TrimPrefix(name, "/"), entry)
		})
		return errors.Join(err, t.Close(), buffered.Flush())
	})
	if err != nil {
		return fmt.Errorf("copying %s out of container %s: %w", path, container, err)
	}
	return nil
}

// nameless stops tar from looking up owner names. The lookup would read the container's /etc/passwd, which may be a
// FIFO.
type nameless struct{ fs.FileInfo }

func (nameless) Uname() (string, error) { return "", nil }
func (nameless) Gname() (string, error) { return "", nil }

func copyOut(descriptors *os.File, t *tar.Writer, at, name string, entry fs.DirEntry) error {
	info, err := entry.Info()
	if err != nil || name == "" {
		return err
	}
	link := ""
	switch mode := info.Mode(); {
	case mode&fs.ModeSymlink != 0:
		if link, err = os.Readlink(at); err != nil {
			return err
		}
	case !mode.IsRegular() && !mode.IsDir():
		return nil // skip sockets, pipes and devices
	}
	h, err := tar.FileInfoHeader(nameless{info}, link)
	if err != nil {
		return err
	}
	h.Name, h.Format = name, tar.FormatPAX
	if err := t.WriteHeader(h); err != nil || !info.Mode().IsRegular() {
		return err
	}
	f, err := openInside(descriptors, at, unix.O_RDONLY|unix.O_NOFOLLOW)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.CopyN(t, f, h.Size)
	return err
}

// CopyTo unpacks a tar archive into a directory of a running container. The files are owned by root. The container's
// symbolic links are followed, but can't lead out of the container.
func (r *Runtime) CopyTo(ctx context.Context, uid, container, dir string, from io.Reader) error {
	err := r.inside(uid, container, func(descriptors *os.File) error {
		dir := filepath.Join("/", dir)
		if info, err := os.Stat(dir); err != nil {
			return err
		} else if !info.IsDir() {
			return fmt.Errorf("%s: %w", dir, unix.ENOTDIR)
		}
		return eachLocalEntry(ctx, from, func(h *tar.Header, content io.Reader) error {
			return copyIn(descriptors, filepath.Join(dir, h.Name), h, content)
		})
	})
	if err != nil {
		return fmt.Errorf("copying into %s of container %s: %w", dir, container, err)
	}
	return nil
}

// eachLocalEntry calls put for each entry of a tar archive, and fails at a name that leads out of the archive's directory.
func eachLocalEntry(ctx context.Context, from io.Reader, put func(*tar.Header, io.Reader) error) error {
	t := tar.NewReader(bufio.NewReaderSize(from, 1<<18))
	for {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if !filepath.IsLocal(h.Name) {
			return fmt.Errorf("%q leads out of the directory", h.Name)
		}
		if err := put(h, t); err != nil {
			return err
		}
	}
}

func copyIn(descriptors *os.File, at string, h *tar.Header, content io.Reader) error {
	mode := h.FileInfo().Mode().Perm()
	switch h.Typeflag {
	case tar.TypeDir:
		if err := os.Mkdir(at, mode); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		return nil
	case tar.TypeSymlink:
		_ = os.Remove(at)
		return os.Symlink(h.Linkname, at)
	case tar.TypeReg:
		f, err := createInside(descriptors, at, mode)
		if err != nil {
			return err
		}
		_, err = io.Copy(f, content)
		if err := errors.Join(err, f.Chmod(mode), f.Close()); err != nil {
			return err
		}
		return os.Chtimes(at, h.ModTime, h.ModTime)
	}
	return fmt.Errorf("%s: only files, directories and symbolic links can be copied", h.Name)
}

// maxLinks is how many symbolic links the kernel follows in one path; see path_resolution(7).
const maxLinks = 40

// createInside truncates or creates a regular file in the container that this thread has entered. It follows dangling
// links itself, because O_CREAT without O_EXCL could open a device or a FIFO.
func createInside(descriptors *os.File, at string, mode fs.FileMode) (*os.File, error) {
	for range maxLinks + 1 {
		f, err := openInside(descriptors, at, unix.O_WRONLY|unix.O_TRUNC)
		if !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
		target, err := os.Readlink(at)
		if err != nil {
			return os.OpenFile(at, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
		}
		if !filepath.IsAbs(target) {
			dir, _ := filepath.Split(at)
			target = dir + target // not filepath.Join: only the kernel can resolve ".." after a link
		}
		at = target
	}
	return nil, &os.PathError{Op: "open", Path: at, Err: unix.ELOOP}
}

// openInside opens a regular file in the container that this thread has entered.
func openInside(descriptors *os.File, at string, flags int) (*os.File, error) {
	fd, err := unix.Open(at, unix.O_PATH|unix.O_CLOEXEC|flags&unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: at, Err: err}
	}
	handle := os.NewFile(uintptr(fd), at)
	defer handle.Close()
	return openRegular(descriptors, handle, flags&^unix.O_NOFOLLOW) // the file is reopened through a link in /proc
}

// inside runs f in the mount namespace of a running container, so that every path resolves in the container's root. f
// receives the agent's descriptorsDir.
func (r *Runtime) inside(uid, container string, f func(descriptors *os.File) error) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	status, err := r.containerStatus(s, container)
	if err != nil {
		return err
	}
	if status.Pid == 0 {
		return fmt.Errorf("%w: it is %s", ErrNotRunning, status.Phase)
	}
	descriptors, err := os.Open(descriptorsDir)
	if err != nil {
		return err
	}
	defer descriptors.Close()
	return runc.InMountNamespace(status.Pid, func() error { return f(descriptors) })
}
