package cluster

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
)

// Persisted keeps a list from the committed state in a file, because a restarted node needs it before it has that state.
type Persisted[T comparable] struct {
	path string
	all  atomic.Pointer[[]T] // atomic, so that readers don't wait for the disk
}

// LoadPersisted reads a saved list of at most maxBytes. If the file is unreadable, it logs warning and starts with an empty
// list.
func LoadPersisted[T comparable](path string, maxBytes int, warning string, log *slog.Logger) *Persisted[T] {
	var all []T
	data, err := bounded.ReadFile(path, int64(maxBytes))
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn(warning, "file", path, "err", err)
		all = nil
	}
	p := &Persisted[T]{path: path}
	p.all.Store(&all)
	return p
}

// List returns the list. The caller must not modify it.
func (p *Persisted[T]) List() []T { return *p.all.Load() }

// Save writes the list if it has changed, and takes ownership of it. Calls must not be concurrent.
func (p *Persisted[T]) Save(all []T) error {
	if slices.Equal(all, p.List()) {
		return nil
	}
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(p.path, data, 0o600); err != nil {
		return err
	}
	p.all.Store(&all)
	return nil
}
