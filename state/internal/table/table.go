// Package table provides the sorted, copy-on-write maps that hold the mesh's state.
//
// It has functions instead of methods. Go compiles all methods of a generic type again in every package that can reach it, even
// through an unexported field, and most of drover reaches a state.View. That would be most of those packages' compile time.
package table

import (
	"cmp"
	"iter"

	"github.com/tidwall/btree"
)

// treeDegree keeps B-tree nodes small, because every write copies one node per level.
const treeDegree = 8

// A Map is a sorted map with value semantics: a write never shows in a copy that was made before it. Copies share all B-tree
// nodes that have not changed, so a copy is free and a write takes O(log n). The zero Map is empty.
type Map[K cmp.Ordered, V any] struct {
	tree any // nil, or a *btree.Map[K, any] of *V; its type is hidden because it has methods
}

// Len returns the number of keys.
func Len[K cmp.Ordered, V any](m Map[K, V]) int {
	if tree, ok := m.tree.(*btree.Map[K, any]); ok {
		return tree.Len()
	}
	return 0
}

// Get returns the value of key, if there is one.
func Get[K cmp.Ordered, V any](m Map[K, V], key K) (value V, ok bool) {
	if tree, ok := m.tree.(*btree.Map[K, any]); ok {
		if p, ok := tree.Get(key); ok {
			return *p.(*V), true
		}
	}
	return value, false
}

// At returns the value of key, or the zero value.
func At[K cmp.Ordered, V any](m Map[K, V], key K) V {
	value, _ := Get(m, key)
	return value
}

// Has reports whether key has a value.
func Has[K cmp.Ordered, V any](m Map[K, V], key K) bool {
	_, ok := Get(m, key)
	return ok
}

// KeyAt returns the i-th smallest key, for 0 <= i < Len, in O(log n).
func KeyAt[K cmp.Ordered, V any](m Map[K, V], i int) K {
	key, _, _ := m.tree.(*btree.Map[K, any]).GetAt(i)
	return key
}

// All iterates in key order. The loop may write to the Map: it continues over the old contents.
func All[K cmp.Ordered, V any](m Map[K, V]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if tree, ok := m.tree.(*btree.Map[K, any]); ok {
			tree.Scan(func(key K, p any) bool { return yield(key, *p.(*V)) })
		}
	}
}

// KeysFrom iterates in order over the keys that are not less than first.
func KeysFrom[K cmp.Ordered, V any](m Map[K, V], first K) iter.Seq[K] {
	return func(yield func(K) bool) {
		if tree, ok := m.tree.(*btree.Map[K, any]); ok {
			tree.Ascend(first, func(key K, _ any) bool { return yield(key) })
		}
	}
}

// Values returns all values in key order. The slice is never nil: a snapshot writes an empty table as [].
func Values[K cmp.Ordered, V any](m Map[K, V]) []V {
	values := make([]V, 0, Len(m))
	for _, value := range All(m) {
		values = append(values, value)
	}
	return values
}

// Put sets the value of key.
func Put[K cmp.Ordered, V any](m *Map[K, V], key K, value V) { fork(m).Set(key, &value) }

// Remove removes key, if it is there.
func Remove[K cmp.Ordered, V any](m *Map[K, V], key K) { fork(m).Delete(key) }

// fork gives m a tree that no copy of m has, and returns it.
func fork[K cmp.Ordered, V any](m *Map[K, V]) *btree.Map[K, any] {
	tree, ok := m.tree.(*btree.Map[K, any])
	if ok {
		header := *tree // Copy writes to its receiver, which views may be reading
		tree = header.Copy()
	} else {
		tree = btree.NewMap[K, any](treeDegree)
	}
	m.tree = tree
	return tree
}
