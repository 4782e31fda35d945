package offline

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// Keeper keeps a record for each pod that is exclusive to this node.
type Keeper struct {
	Node    string
	Records *Records
	State   cluster.State
	// Inputs returns what a pod has now. It is called only with StoreSecrets.
	Inputs       func(uid string) (in *podconfig.Inputs, needed bool)
	StoreSecrets bool
	Log          *slog.Logger
}

// Run works until ctx ends. The node must have caught up with the mesh.
func (k *Keeper) Run(ctx context.Context) {
	task.Loop{
		Wake: task.On(k.State.Watch(ctx), k.Records.changed), Failed: task.LogOnce(k.Log.Warn, "after a reboot, some pods would wait for the mesh"),
	}.Run(ctx, k.update)
}

func (k *Keeper) update(ctx context.Context) error {
	wanted := k.wanted()
	err := k.Records.retain(wanted)
	if maps.DeleteFunc(wanted, k.saved); len(wanted) == 0 {
		return err
	}
	if err := k.State.Sync(ctx); err != nil { // the view may lack a hand-over that has ended
		return err
	}
	for uid, one := range k.wanted() {
		if !k.saved(uid, one) {
			err = errors.Join(err, k.Records.put(uid, one))
		}
	}
	return err
}

func (k *Keeper) wanted() map[string]record {
	v, all := k.State.View(), map[string]record{}
	for _, p := range v.PodsAt(k.Node) {
		if !v.Exclusive(k.Node, p) {
			continue
		}
		one := record{Pod: p.Name, Epoch: p.Epoch}
		if k.StoreSecrets {
			now, _ := k.Inputs(p.UID) // nil after a reboot, until the pod starts
			if in := cmp.Or(now, k.Records.Inputs(p)); in != nil && in.HasSecret() {
				one.Inputs = in
			}
		}
		all[p.UID] = one
	}
	return all
}

func (k *Keeper) saved(uid string, want record) bool {
	has, ok := k.Records.of(state.Pod{UID: uid, Epoch: want.Epoch})
	return ok && (has.Inputs == want.Inputs || has.Inputs != nil && want.Inputs != nil && has.Inputs.Equal(*want.Inputs))
}
