package state

import (
	"iter"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A nameIndex maps a group, such as a node, to a sorted set of names. Its keys are "group/name": no name contains a slash.
type nameIndex struct{ keys table.Map[string, struct{}] }

func (x *nameIndex) add(group, name string)    { table.Put(&x.keys, group+"/"+name, struct{}{}) }
func (x *nameIndex) remove(group, name string) { table.Remove(&x.keys, group+"/"+name) }

func (x nameIndex) names(group string) iter.Seq[string] {
	return func(yield func(string) bool) {
		prefix := group + "/"
		for key := range table.KeysFrom(x.keys, prefix) {
			if name, ok := strings.CutPrefix(key, prefix); !ok || !yield(name) {
				return
			}
		}
	}
}
