package pod

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// maxAccounts limits how many bytes of an image's /etc/passwd or /etc/group are read.
const maxAccounts = 4 << 20

// readInRoot reads a regular file in a root file system. It returns nil if the file does not exist.
func readInRoot(root, name string, limit int64) ([]byte, error) {
	handle, err := runc.OpenInRoot(root, name, unix.O_PATH)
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
