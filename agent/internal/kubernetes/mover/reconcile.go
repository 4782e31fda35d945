package mover

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/netmap"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// reconcileInterval is how soon a pod whose sandbox has ended leaves the mesh.
	reconcileInterval = time.Second
	// sweepInterval is how often the driver removes what deleted pods have left.
	sweepInterval = 5 * time.Second
)

// Join records that this node belongs to its cluster. It waits for the mesh to reach the feature level for that, and fails if the
// mesh refuses the cluster.
func (mv *Mover) Join(ctx context.Context, k state.KubernetesNode) error {
	for failed := task.LogOnce(mv.Log.Warn, "this node has not joined the mesh yet"); ; {
		join := state.JoinCluster{Node: mv.Node.Name, Kubernetes: k}
		supported := mv.State.View().Gate(join).OK
		r, err := mv.Proposer.ProposeAndSync(ctx, "joining the mesh", join)
		switch {
		case err == nil && r.OK:
			return mv.Driver.SetNetwork(mv.networkOf(k)) // only now do other nodes route it
		case err == nil:
			err = api.Errorf(api.FailedPrecondition, "joining cluster "+k.Cluster+" to the mesh", "%s", r.Reason).WithCure(r.Cure)
			if supported {
				return err
			}
		}
		failed.Note(ctx, err)
		if !task.Sleep(ctx, 5*pollInterval) {
			return ctx.Err()
		}
	}
}

func (mv *Mover) networkOf(k state.KubernetesNode) shim.Network {
	if !k.SharedCIDR.IsValid() {
		return shim.Network{}
	}
	self, _ := mv.State.View().Node(mv.Node.Name)
	return shim.Network{Fixed: netmap.Subnet(k.PodCIDRs[0], k.SharedCIDR), Movable: k.PodCIDRs[0], Node: self.Addr.Addr()}
}

// Run keeps the mesh's records in step with the kubelet's pods, and the CNI plugin's list of addresses with the mesh, until ctx ends.
func (mv *Mover) Run(ctx context.Context) {
	var swept time.Time
	sweeps := task.LogOnce(mv.Log.Error, "removing the records of the kubelet's former pods")
	loop := task.Loop{Wake: task.On(mv.State.Watch(ctx)), Every: reconcileInterval, Failed: task.LogOnce(mv.Log.Error, "reconciling the kubelet's pods")}
	loop.Run(ctx, func(ctx context.Context) error {
		err := errors.Join(mv.reserveAddresses(), mv.reconcile(ctx))
		if time.Since(swept) > sweepInterval {
			swept = time.Now()
			sweeps.Note(ctx, mv.Driver.Sweep(ctx))
		}
		return err
	})
}

// reserveAddresses tells the CNI plugin which addresses the cluster must not give out again.
func (mv *Mover) reserveAddresses() error {
	mv.addresses.Lock()
	defer mv.addresses.Unlock()
	addrs := mv.inUse.Of(mv.State.View(), func(v state.View) []netip.Addr {
		addrs := []netip.Addr{}
		for _, p := range v.Pods() {
			if p.Kubernetes != nil {
				addrs = append(addrs, p.Addr)
			}
		}
		return addrs
	})
	if mv.reserved != nil && slices.Equal(addrs, mv.reserved) {
		return nil
	}
	if err := mv.Driver.SetAddressesInUse(addrs); err != nil {
		return err
	}
	mv.reserved = addrs
	return nil
}

func (mv *Mover) reconcile(ctx context.Context) (err error) {
	for _, p := range mv.State.View().PodsAt(mv.Node.Name) {
		if p.Kubernetes == nil || mv.Arriving(p.UID) || !mv.tryLock(p.UID) {
			continue
		}
		err = errors.Join(err, wrap(mv.reconcilePod(ctx, p), "pod "+p.Name))
		mv.unlock(p.UID)
	}
	return err
}

// reconcilePod removes a pod from the mesh if its sandbox has ended, or if it has never moved. The caller has locked it.
func (mv *Mover) reconcilePod(ctx context.Context, p state.Pod) error {
	_, err := mv.Driver.Sandbox(p.UID)
	ended := errors.Is(err, driver.ErrNotFound)
	if err != nil && !ended {
		return err
	}
	if p.Migration != "" || !ended && (p.Epoch != 1 || !mv.Driver.Native(p.UID)) {
		return nil
	}
	if err := mv.State.Sync(ctx); err != nil { // the pod may only have moved away
		return err
	}
	if now, ok := mv.State.View().PodByUID(p.UID); !ok || now.Node != mv.Node.Name || now.Epoch != p.Epoch || now.Migration != "" {
		return nil
	}
	if ended {
		if err := errors.Join(mv.Router.RemovePod(ctx, p.UID), mv.Pagers.End(ctx, p.UID), mv.Driver.Untrack(p.UID)); err != nil {
			return err
		}
	}
	if err := mv.Proposer.Change(ctx, "removing "+p.Name+" from the mesh", state.DeletePod{Name: p.Name, UID: p.UID}); err != nil || ended {
		return err
	}
	return mv.detach(ctx, p.UID)
}

// detach gives a pod that has never moved back to its cluster's network.
func (mv *Mover) detach(ctx context.Context, uid string) error {
	if _, err := mv.Driver.Sandbox(uid); errors.Is(err, driver.ErrNotFound) {
		return errors.Join(mv.Router.RemovePod(ctx, uid), mv.Driver.Untrack(uid))
	}
	if err := mv.Router.DetachPod(ctx, uid); err != nil {
		return err
	}
	return mv.Driver.Untrack(uid)
}
