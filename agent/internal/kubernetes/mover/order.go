package mover

import (
	"context"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// orderTTL is how long the cluster keeps a finished Migration that the mesh has asked for.
const orderTTL = time.Hour

// An order is a Migration that this agent has created and still follows. It holds the options that a Migration has no fields for.
type order struct {
	migration string
	options   api.MoveOptions
	cancel    context.CancelFunc
}

func (mv *Mover) orderFor(pod string) *order {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return mv.ordered[pod]
}

// addOrder returns nil if the pod has one already.
func (mv *Mover) addOrder(pod string, o *order) (remove func()) {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	if mv.ordered[pod] != nil {
		return nil
	}
	if mv.ordered == nil {
		mv.ordered = map[string]*order{}
	}
	mv.ordered[pod] = o
	return func() {
		mv.mu.Lock()
		defer mv.mu.Unlock()
		delete(mv.ordered, pod)
	}
}

// request finds the Pod object for a pod's name in the mesh.
func (k Kubelet) request(ctx context.Context, name, to string, o api.MoveOptions) (kube.Request, error) {
	what := "moving " + name + " to " + to
	if err := k.Proposer.Sync(ctx, what); err != nil {
		return kube.Request{}, err
	}
	v := k.Mover.View()
	n, _ := v.Node(to)
	if n.Kubernetes == nil {
		return kube.Request{}, api.Errorf(api.FailedPrecondition, what, "the mesh has no Kubernetes node of that name").WithCure("see drover node ls")
	}
	here := slices.Concat(v.PodsAt(k.Node), k.Unadopted(ctx))
	i := slices.IndexFunc(here, func(p state.Pod) bool { return p.Name == name && p.Kubernetes != nil })
	if i < 0 {
		return kube.Request{}, api.Errorf(api.NotFound, what, "it no longer runs on %s", k.Node).WithCure("see kubectl get pods -o wide")
	}
	pod, err := k.Requests.Pod(ctx, here[i].Kubernetes.Namespace, here[i].Kubernetes.Name)
	if err != nil {
		return kube.Request{}, api.Errorf(api.Unavailable, what, "reading its Pod object: %w", err)
	}
	r := kube.Request{Pod: pod, Cluster: n.Kubernetes.Cluster, Node: n.Kubernetes.Name, Options: o}
	if known, err := k.Mover.lookUp(r); err != nil || known.UID != here[i].UID {
		return kube.Request{}, api.Errorf(api.FailedPrecondition, what, "another pod now has the name %s/%s", pod.Namespace, pod.Name)
	}
	return r, nil
}

// Preflight implements [api.Mover]. It creates no object.
func (k Kubelet) Preflight(ctx context.Context, pod, to string, o api.MoveOptions) (api.Preflight, error) {
	r, err := k.request(ctx, pod, to, o)
	if err != nil {
		return api.Preflight{}, err
	}
	return k.Mover.DryRun(ctx, r)
}

// Migrate implements [api.Mover]. If ctx ends, it deletes the Migration and waits for the outcome, unless o.Outlast is set.
func (k Kubelet) Migrate(ctx context.Context, pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	return k.migrate(ctx, "mesh-", pod, to, o, progress)
}

// CancelMigration implements [api.Mover]. It does not wait: Migrate returns the outcome.
func (k Kubelet) CancelMigration(_ context.Context, pod string) (api.Migration, error) {
	o := k.Mover.orderFor(pod)
	if o == nil {
		return api.Migration{}, api.Errorf(api.NotFound, "cancelling the move of "+pod, "the mesh has not asked for one")
	}
	o.cancel()
	return api.Migration{Pod: pod}, nil
}

func (k Kubelet) migrate(ctx context.Context, prefix, pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	r, err := k.request(ctx, pod, to, o)
	if err != nil {
		return api.Report{}, err
	}
	m := &v1alpha1.Migration{
		ObjectMeta: metav1.ObjectMeta{Namespace: r.Pod.Namespace, Name: prefix + node.NewID()},
		Spec: v1alpha1.MigrationSpec{
			Pod: r.Pod.Name, PodUID: r.Pod.UID, Target: v1alpha1.Target{Cluster: r.Cluster, Node: r.Node}, Mode: o.Mode, Group: o.Group,
			TTLSecondsAfterFinished: new(int32(orderTTL.Seconds())),
		},
	}
	lifetime := k.Tasks.Context()
	wanted, following := ctx, lifetime
	if o.Outlast {
		wanted, following = context.WithoutCancel(ctx), ctx
	}
	wanted, cancel := context.WithCancel(wanted)
	defer cancel()
	remove := k.Mover.addOrder(pod, &order{migration: m.Name, options: o, cancel: cancel})
	if remove == nil {
		return api.Report{}, api.Errorf(api.FailedPrecondition, moving(r), "it is being moved already").WithCure("see kubectl drover status")
	}
	defer remove()
	if err := k.Requests.Create(lifetime, m); err != nil { // an interrupted request could create one that nobody cancels
		return api.Report{}, api.Errorf(api.Unavailable, moving(r), "creating a Migration: %w", err)
	}
	created := m.DeepCopy()
	defer context.AfterFunc(wanted, func() {
		if err := k.Requests.Delete(lifetime, created); err != nil && lifetime.Err() == nil {
			k.Mover.Cancel(created.MoveID())
		}
	})()
	report, err := k.follow(following, m, progress)
	if _, begun := k.Mover.View().Migration(m.MoveID()); err != nil && !begun && wanted.Err() != nil {
		err = api.Errorf(api.Canceled, moving(r), "it was cancelled before anything had changed")
	}
	return report, err
}

// follow waits until the controller has started a Migration's move, and then until it has recorded the result. The pod's next
// Migration could not start before that.
func (k Kubelet) follow(ctx context.Context, m *v1alpha1.Migration, progress api.Progress) (report api.Report, result error) {
	r := kube.Request{ID: m.MoveID(), Migration: kube.Reference{Name: m.Name, UID: m.UID}} // without a Pod, Move only follows
	for followed := false; task.Sleep(ctx, pollInterval); {
		err := k.Requests.Refresh(ctx, m)
		if _, recorded := k.Mover.View().Migration(r.ID); !followed && (recorded || k.Mover.find(r.ID) != nil) {
			report, result = k.Mover.Move(ctx, r, progress)
			followed = result == nil || api.AsError(result).Code != api.NotFound // it was refused just now
		}
		switch finished := m.Status.Phase.Finished(); {
		case followed && (finished || err != nil):
			return report, result
		case err != nil:
			return report, api.Errorf(api.Unavailable, moving(r), "%w", err).WithCure("see kubectl drover status")
		case finished:
			return report, refusalOf(r, m)
		}
	}
	return api.Report{}, api.Errorf(api.Canceled, moving(r), "stopped waiting: %w", ctx.Err()).WithCure("see kubectl drover status")
}

// refusalOf returns the error of a Migration whose move never began. A drain tries another node if the target has refused.
func refusalOf(r kube.Request, m *v1alpha1.Migration) error {
	e := api.Errorf(api.FailedPrecondition, moving(r), "%s", m.Status.Message).WithCure(m.Status.Fix)
	for _, refusal := range m.Status.Refusals {
		e.Refusals = append(e.Refusals, api.Refusal{Node: refusal.Subject, Reason: refusal.Reason, Cure: refusal.Fix})
	}
	return e
}
