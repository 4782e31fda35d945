package memsync

import (
	"context"
	"io/fs"

	"github.com/drover-mesh/drover/agent/migrate"
)

// SharedAsPages says whether shared memory crosses as pages alone: the target can do without images of it, and CRIU here too.
func (s *Syncer) SharedAsPages(ctx context.Context, p migrate.Plan) (bool, error) {
	if !p.SharedPages {
		return false, nil
	}
	f, err := s.Node.Features(ctx)
	return f.SharedMemory, err
}

// MinPagedSize is from which size on a file in memory or a System V segment crosses by itself, in bytes: those that are smaller are many, and cost little.
const MinPagedSize = 1 << 20

// SentAsPages picks the files in memory that cross as pages. What could be executed doesn't: the kernel refuses that of files that
// somebody else has open for writing, as the target has until the end of the move.
func SentAsPages(file fs.FileInfo) bool { return file.Size() >= MinPagedSize && file.Mode()&0o111 == 0 }
