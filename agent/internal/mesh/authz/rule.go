package authz

import (
	"fmt"

	"github.com/drover-mesh/drover/state"
)

// A Rule is one entry of the table: who may send a request of type R. Servers may use every entry, and in an open mesh all nodes
// may. The zero Rule admits nobody else.
type Rule[R any] struct {
	// Node returns why a plain node of a strict mesh may not send the request, or nil if it may.
	Node func(v state.View, node string, request R) error
}

// checkNode decides for a plain node of a strict mesh.
func (r Rule[R]) checkNode(v state.View, node string, request R) error {
	if r.Node == nil {
		return fmt.Errorf("only servers may, and %s is a plain node", node)
	}
	return r.Node(v, node, request)
}
