package cluster

import (
	"sync"

	"github.com/drover-mesh/drover/state"
)

// A Memo keeps what was derived from the last view, so that an idle node does not read the mesh's pods again and again. The zero
// value is ready, and safe for concurrent use.
type Memo[T any] struct {
	mu     sync.Mutex
	index  uint64
	latest string // an offline node counts the index on by itself
	value  T
}

// Of returns derive(v), which the caller must not change. v must be a view of a [State], not a variant of one.
func (m *Memo[T]) Of(v state.View, derive func(state.View) T) T {
	m.mu.Lock()
	defer m.mu.Unlock()
	if v.Latest() == "" || v.Index() != m.index || v.Latest() != m.latest {
		m.index, m.latest, m.value = v.Index(), v.Latest(), derive(v)
	}
	return m.value
}
