package workloads

import (
	"context"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/workloads/objects"
	"github.com/drover-mesh/drover/state"
)

// dropNamespaces removes each deleted Namespace once its last pod has gone.
func (c *Controller) dropNamespaces(ctx context.Context) error {
	v := c.State.View()
	done := slices.DeleteFunc(v.Objects(state.ObjectNamespace), func(o state.Object) bool {
		return o.Status.Phase != objects.Terminating || !c.leads() || objects.NamespaceInUse(v, o.Name)
	})
	var change state.ChangeObjects
	for _, o := range done {
		change.Delete = append(change.Delete, state.ObjectRef{Key: o.Key(), UID: o.UID})
	}
	c.change(ctx, change)
	return nil
}
