package pod

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// maxAccounts limits how many bytes of an image's /etc/passwd or /etc/group are read.
const maxAccounts = 4 << 20

// openInRoot opens a path as a process chrooted to root would: absolute links and .. can't leave the root. See
// RESOLVE_IN_ROOT in openat2(2).
func openInRoot(root, name string, flags int) (*os.File, error) {
	return openat2(root, name, flags, unix.RESOLVE_IN_ROOT|unix.RESOLVE_NO_MAGICLINKS)
}

// openBeneath opens a path within a directory. It fails with EXDEV if a link or .. leads out of it.
func openBeneath(dir, name string, flags int) (*os.File, error) {
	return openat2(dir, name, flags, unix.RESOLVE_BENEATH|unix.RESOLVE_NO_MAGICLINKS)
}

func openat2(dir, name string, flags int, resolve uint64) (*os.File, error) {
	at, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	defer unix.Close(at)
	how := unix.OpenHow{Flags: uint64(flags) | unix.O_CLOEXEC, Resolve: resolve}
	const races = 128 // retries after EAGAIN, which a concurrent rename causes
	for range races {
		var fd int
		fd, err = unix.Openat2(at, name, &how)
		if err == nil {
			return os.NewFile(uintptr(fd), path.Join(dir, name)), nil
		}
		if !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) {
			break
		}
	}
	return nil, &os.PathError{Op: "open", Path: path.Join(dir, name), Err: err}
}

// readInRoot reads a regular file in a root file system. It returns nil if the file does not exist.
func readInRoot(root, name string, limit int64) ([]byte, error) {
	handle, err := openInRoot(root, name, unix.O_PATH)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer handle.Close()
	descriptors, err := os.Open(descriptorsDir)
	if err != nil {
		return nil, err
	}
	defer descriptors.Close()
	f, err := openRegular(descriptors, handle, unix.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(data)) > limit {
		err = fmt.Errorf("%s has more than %d bytes", name, limit)
	}
	return data, err
}
