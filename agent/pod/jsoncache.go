package pod

import (
	"encoding/json"
	"os"
	"sync"

	"github.com/drover-mesh/drover/internal/bounded"
)

// jsonCache caches the per-pod JSON files that the agent reads often. Callers must not modify anything that a returned
// value points to. The files are replaced, never rewritten in place, so inode, size and modification time identify a
// version.
type jsonCache[T any] struct {
	mu    sync.Mutex
	files map[string]cachedFile[T]
}

type cachedFile[T any] struct {
	info    os.FileInfo
	decoded T
}

func (x *jsonCache[T]) read(path string) (T, error) {
	var decoded T
	info, err := os.Stat(path) // before the read: a file replaced in between is read again next time
	if err != nil {
		x.forget(path)
		return decoded, err
	}
	x.mu.Lock()
	known, ok := x.files[path]
	x.mu.Unlock()
	if ok && os.SameFile(known.info, info) && known.info.Size() == info.Size() && known.info.ModTime().Equal(info.ModTime()) {
		return known.decoded, nil
	}
	data, err := bounded.ReadRecord(path)
	if err == nil {
		err = json.Unmarshal(data, &decoded)
	}
	if err != nil {
		return decoded, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.files == nil {
		x.files = map[string]cachedFile[T]{}
	}
	x.files[path] = cachedFile[T]{info, decoded}
	return decoded, nil
}

func (x *jsonCache[T]) forget(path string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.files, path)
}
