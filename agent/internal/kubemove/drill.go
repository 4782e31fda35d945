package kubemove

import (
	"context"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// drillMigrationTTL is how long the cluster keeps a drill's finished Migration.
const drillMigrationTTL = time.Hour

// DrillMoves moves a kubelet's pod for a drill, which has only the agent's API. It creates a Migration, so that the drill tests
// the same path as kubectl drover migrate.
type DrillMoves struct {
	Mover    *Mover
	Requests kube.Requests
	Drill    func() *api.RunningDrill // the one that is registered on this node, or nil
}

func (d DrillMoves) request(ctx context.Context, p state.Pod, to string, o api.MoveOptions) (kube.Request, error) {
	what := "moving " + p.Name + " to " + to
	n, _ := d.Mover.View().Node(to)
	if n.Kubernetes == nil {
		return kube.Request{}, api.Errorf(api.FailedPrecondition, what, "the mesh has no Kubernetes node of that name").WithCure("see drover node ls")
	}
	pod, err := d.Requests.Pod(ctx, p.Kubernetes.Namespace, p.Kubernetes.Name)
	if err != nil {
		return kube.Request{}, api.Errorf(api.Unavailable, what, "reading its Pod object: %w", err)
	}
	if known, _ := d.Mover.MeshPod(pod.UID); known.UID != p.UID {
		return kube.Request{}, api.Errorf(api.FailedPrecondition, what, "another pod now has the name %s/%s", pod.Namespace, pod.Name)
	}
	return kube.Request{Pod: pod, Cluster: n.Kubernetes.Cluster, Node: n.Kubernetes.Name, Options: o}, nil
}

// Preflight checks a move. It needs no registered drill, because a drill plans before it registers.
func (d DrillMoves) Preflight(ctx context.Context, p state.Pod, to string, o api.MoveOptions) (api.Preflight, error) {
	r, err := d.request(ctx, p, to, o)
	if err != nil {
		return api.Preflight{}, err
	}
	return d.Mover.DryRun(ctx, r)
}

// Migrate moves the pod of the running drill, and refuses any other: those need the right to create a Migration. Of the options it
// uses only the mode. The end of ctx does not cancel the move.
func (d DrillMoves) Migrate(ctx context.Context, p state.Pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	drill := d.Drill()
	if drill == nil || drill.Pod != p.Name {
		return api.Report{}, api.Errorf(api.FailedPrecondition, "moving "+p.Name, "%s is a Kubernetes pod", p.Name).WithCure("use kubectl drover migrate")
	}
	r, err := d.request(ctx, p, to, o)
	if err != nil {
		return api.Report{}, err
	}
	m := &v1alpha1.Migration{
		ObjectMeta: metav1.ObjectMeta{Namespace: r.Pod.Namespace, GenerateName: "drill-"},
		Spec: v1alpha1.MigrationSpec{
			Pod: r.Pod.Name, PodUID: r.Pod.UID, Target: v1alpha1.Target{Cluster: r.Cluster, Node: r.Node}, Mode: o.Mode,
			TTLSecondsAfterFinished: new(int32(drillMigrationTTL.Seconds())),
		},
	}
	if err := d.Requests.Create(ctx, m); err != nil {
		return api.Report{}, api.Errorf(api.Unavailable, moving(r), "creating a Migration: %w", err)
	}
	return d.follow(ctx, m, progress)
}

// follow waits until the controller has started a Migration's move, and then until it has recorded the result. The pod's next
// Migration could not start before that.
func (d DrillMoves) follow(ctx context.Context, m *v1alpha1.Migration, progress api.Progress) (report api.Report, result error) {
	r := kube.Request{ID: m.MoveID(), Migration: kube.Reference{Name: m.Name, UID: m.UID}} // without a Pod, Move only follows
	for followed := false; task.Sleep(ctx, pollInterval); {
		err := d.Requests.Refresh(ctx, m)
		if _, recorded := d.Mover.View().Migration(r.ID); !followed && (recorded || d.Mover.find(r.ID) != nil) {
			report, result = d.Mover.Move(ctx, r, progress)
			followed = true
		}
		switch finished := m.Status.Phase.Finished(); {
		case followed && (finished || err != nil):
			return report, result
		case err != nil:
			return report, api.Errorf(api.Unavailable, moving(r), "%w", err).WithCure("see kubectl drover status")
		case finished:
			return report, api.Errorf(api.FailedPrecondition, moving(r), "%s", kube.Outcome(m)).WithCure(m.Status.Fix)
		}
	}
	return api.Report{}, api.Errorf(api.Canceled, moving(r), "stopped waiting: %w", ctx.Err()).WithCure("see kubectl drover status")
}
