package objects

import (
	"slices"

	"github.com/drover-mesh/drover/state"
)

// Terminating is the phase of a deleted Namespace that is still in use. Without its labels, policies could admit its pods.
const Terminating = "Terminating"

// NamespaceInUse reports whether a namespace has pods, or objects that make pods.
func NamespaceInUse(v state.View, name string) bool {
	return len(v.PodsIn(name)) > 0 || slices.ContainsFunc(v.Objects(""), func(o state.Object) bool {
		return o.Namespace == name && statusOf(v, o) != nil
	})
}
