package memsync

import (
	"context"
	"io/fs"

	"github.com/drover-mesh/drover/agent/migrate"
)

// SharedAsPages reports whether shared memory is sent only as pages. Both the target and this node's CRIU must support that.
func (s *Syncer) SharedAsPages(ctx context.Context, p migrate.Plan) (bool, error) {
	if !p.SharedPages {
		return false, nil
	}
	f, err := s.Node.Features(ctx)
	return f.SharedMemory, err
}

// MinPagedSize is the size in bytes from which a tmpfs file or a System V segment is sent as pages. Smaller ones are numerous
// and cheap to put in the images.
const MinPagedSize = 1 << 20

// SentAsPages reports whether a tmpfs file is sent as pages. Executables are not: the target keeps these files open for writing
// until the move ends, and the kernel refuses to execute such a file.
func SentAsPages(file fs.FileInfo) bool { return file.Size() >= MinPagedSize && file.Mode()&0o111 == 0 }
