package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/tidwall/btree"
)

// treeDegree keeps B-tree nodes small, because every write copies one node per level.
const treeDegree = 8

// A table is a sorted map with value semantics: a write never shows in a copy that was made before it. Copies share all B-tree
// nodes that have not changed, so a copy is free and a write takes O(log n). The zero table is empty.
type table[K cmp.Ordered, V any] struct {
	// The values are *V. With a tree type for each V, every package that uses a View would compile them all again.
	tree *btree.Map[K, any]
}

func (t table[K, V]) len() int {
	if t.tree == nil {
		return 0
	}
	return t.tree.Len()
}

func (t table[K, V]) get(key K) (value V, ok bool) {
	if t.tree != nil {
		if p, ok := t.tree.Get(key); ok {
			return *p.(*V), true
		}
	}
	return value, false
}

// at returns the value of key, or the zero value.
func (t table[K, V]) at(key K) V {
	value, _ := t.get(key)
	return value
}

func (t table[K, V]) has(key K) bool {
	_, ok := t.get(key)
	return ok
}

// keyAt returns the i-th smallest key, for 0 <= i < len, in O(log n).
func (t table[K, V]) keyAt(i int) K {
	key, _, _ := t.tree.GetAt(i)
	return key
}

// all iterates in key order. The loop may write to the table: it continues over the old contents.
func (t table[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if t.tree != nil {
			t.tree.Scan(func(key K, p any) bool { return yield(key, *p.(*V)) })
		}
	}
}

// values returns all values in key order. The slice is never nil: a snapshot writes an empty table as [].
func (t table[K, V]) values() []V {
	values := make([]V, 0, t.len())
	for _, value := range t.all() {
		values = append(values, value)
	}
	return values
}

func (t *table[K, V]) put(key K, value V) { t.fork().Set(key, &value) }

func (t *table[K, V]) remove(key K) { t.fork().Delete(key) }

// fork gives t a tree that no copy of t has, and returns it.
func (t *table[K, V]) fork() *btree.Map[K, any] {
	if t.tree == nil {
		t.tree = btree.NewMap[K, any](treeDegree)
		return t.tree
	}
	header := *t.tree // Copy writes to its receiver, which views may be reading
	t.tree = header.Copy()
	return t.tree
}

// A nameIndex maps a group, such as a node, to a sorted set of names. Its keys are "group/name": no name contains a slash.
type nameIndex struct{ keys table[string, struct{}] }

func (x *nameIndex) add(group, name string)    { x.keys.put(group+"/"+name, struct{}{}) }
func (x *nameIndex) remove(group, name string) { x.keys.remove(group + "/" + name) }

func (x nameIndex) names(group string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if x.keys.tree == nil {
			return
		}
		prefix := group + "/"
		x.keys.tree.Ascend(prefix, func(key string, _ any) bool {
			name, ok := strings.CutPrefix(key, prefix)
			return ok && yield(name)
		})
	}
}
