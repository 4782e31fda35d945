package cluster

import (
	"reflect"
	"sync"

	"github.com/drover-mesh/drover/state"
)

// A Memo keeps what was derived from the last view, so that an idle node does not read the mesh's pods again and again. The zero
// value is ready, and safe for concurrent use.
type Memo[T any] struct {
	mu     sync.Mutex
	index  uint64
	latest string // an offline node counts the index on by itself
	also   any
	value  T
}

// Of returns derive(v), which the caller must not change. v must be a view of a [State], not a variant of one.
func (m *Memo[T]) Of(v state.View, derive func(state.View) T) T { return m.With(v, nil, derive) }

// With is Of for a value that also depends on something else, which is compared with [reflect.DeepEqual] and must not be changed.
func (m *Memo[T]) With(v state.View, also any, derive func(state.View) T) T {
	m.mu.Lock()
	defer m.mu.Unlock()
	if v.Latest() == "" || v.Index() != m.index || v.Latest() != m.latest || !reflect.DeepEqual(also, m.also) {
		m.index, m.latest, m.also, m.value = v.Index(), v.Latest(), also, derive(v)
	}
	return m.value
}
