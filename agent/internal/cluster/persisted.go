package cluster

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"

	"github.com/drover-mesh/drover/durable"
)

// Persisted is a list out of the committed state that this node needs before it hears of that again, kept in a file.
type Persisted[T comparable] struct {
	path string
	all  atomic.Pointer[[]T] // who asks doesn't wait for the disk
}

// LoadPersisted reads what an earlier agent kept, of at most so many bytes. A file that can't be read is as good as none: then forgot is logged.
func LoadPersisted[T comparable](path string, most int, forgot string, log *slog.Logger) *Persisted[T] {
	var all []T
	data, err := os.ReadFile(path)
	if err == nil && len(data) > most {
		err = errors.New("it is too large")
	}
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn(forgot, "file", path, "err", err)
		all = nil
	}
	r := &Persisted[T]{path: path}
	r.all.Store(&all)
	return r
}

// List returns it. Nobody changes it.
func (r *Persisted[T]) List() []T { return *r.all.Load() }

// Save writes another list, unless it is the same. It belongs to r from then on. One caller at a time.
func (r *Persisted[T]) Save(all []T) error {
	if slices.Equal(all, r.List()) {
		return nil
	}
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(r.path, data, 0o600); err != nil {
		return err
	}
	r.all.Store(&all)
	return nil
}
