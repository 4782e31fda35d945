package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/transport"
)

// removing is the value of [install.RuntimeLabel] on the nodes that an uninstall has yet to clean.
const removing = "removing"

const controlPlaneLabel = "node-role.kubernetes.io/control-plane"

// Uninstall removes drover from the nodes, and the objects that its agents have created. The chart's own objects stay; see
// [Installation.DeleteChart]. Without force it refuses while anything depends on drover. It resumes if it is called again, and
// returns notes on what it had to leave.
func (in *Installation) Uninstall(ctx context.Context, force bool) (notes []string, err error) {
	nodes, down, err := in.installedNodes(ctx)
	if err != nil {
		return nil, err
	}
	agent, member, err := in.readyAgent(ctx, down)
	if err != nil {
		return nil, err
	}
	dependents, err := in.dependents(ctx, agent, down)
	if err != nil {
		return nil, err
	}
	if member && agent == "" {
		dependents = append(dependents, api.Violation{Field: "mesh", Why: "no agent is ready, so the cluster's nodes can't be removed from the mesh"})
	}
	if len(dependents) > 0 && !force {
		return nil, &api.Error{
			Code: api.FailedPrecondition, What: "uninstalling drover from cluster " + in.Settings.Cluster.Name, Why: "these depend on it", Violations: dependents,
			Cure: "move the pods home and remove their runtimeClassName, and uninstall the cluster with the mesh's servers last.\n" +
				"kubectl drover uninstall --force goes on anyway, and deletes this cluster's pods of the RuntimeClass",
		}
	}
	for _, d := range dependents {
		in.Progress(d.Field + ": " + d.Why)
	}

	var tokens []string
	err = in.changeInvitation(ctx, func(i *install.Invitation) error {
		i.Leaving, tokens = true, nil
		if token, err := transport.ParseToken(i.Token); err == nil && i.Issuer != "" { // any other belongs to whoever gave it
			tokens = []string{token.ID()}
		}
		return nil
	})
	if client.IgnoreNotFound(err) != nil {
		return nil, err
	}
	if err := in.deletePods(ctx, down); err != nil {
		return nil, err
	}
	for _, node := range nodes {
		if err := in.markNode(ctx, node, new(removing)); err != nil {
			return nil, err
		}
	}
	if agent != "" {
		in.Progress("leaving the mesh")
		left, err := runTask[install.Notes](ctx, in, agent, append([]string{install.TaskLeave}, tokens...)...)
		if err != nil && (!force || ctx.Err() != nil) {
			return nil, fmt.Errorf("leaving the mesh: %w", err)
		}
		if notes = left.Notes; err != nil {
			notes = append(notes, fmt.Sprintf("the mesh may still list this cluster's nodes (%v); remove them with drover node rm", err))
		}
	}
	if err := in.stopAgents(ctx, down); err != nil {
		return notes, err
	}
	more, err := in.cleanNodes(ctx, nodes, down)
	if notes = append(notes, more...); err != nil {
		return notes, err
	}
	return notes, in.deleteRecords(ctx)
}

// installedNodes returns the nodes on which drover may be installed, and those of the cluster that are not Ready.
func (in *Installation) installedNodes(ctx context.Context) (installed, down []string, err error) {
	running, _, err := in.nodes(ctx)
	if client.IgnoreNotFound(err) != nil {
		return nil, nil, err
	}
	var nodes corev1.NodeList
	if err := in.client.List(ctx, &nodes); err != nil {
		return nil, nil, err
	}
	for _, n := range nodes.Items {
		if n.Labels[install.RuntimeLabel] == "" && !slices.ContainsFunc(running, func(r Node) bool { return r.Name == n.Name }) {
			continue
		}
		installed = append(installed, n.Name)
		if !slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
			return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
		}) {
			down = append(down, n.Name)
		}
	}
	return installed, down, nil
}

// readyAgent returns a node whose agent is ready, or "". member is whether any agent has been admitted to a mesh.
func (in *Installation) readyAgent(ctx context.Context, down []string) (node string, member bool, err error) {
	nodes, _, err := in.nodes(ctx)
	for _, n := range nodes {
		if member = member || n.MeshNode != ""; n.Problem == "" && !slices.Contains(down, n.Name) {
			return n.Name, true, nil
		}
	}
	return "", member, client.IgnoreNotFound(err)
}

// ownPods returns the pods of the RuntimeClass that have not ended.
func (in *Installation) ownPods(ctx context.Context) (found []corev1.Pod, err error) {
	const page = 500
	for next := ""; ; {
		var pods corev1.PodList
		if err := in.client.List(ctx, &pods, client.Limit(page), client.Continue(next)); err != nil {
			return nil, err
		}
		for _, p := range pods.Items {
			ended := p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
			if p.Spec.RuntimeClassName != nil && *p.Spec.RuntimeClassName == annotation.RuntimeClass && !ended {
				found = append(found, p)
			}
		}
		if next = pods.Continue; next == "" {
			return found, nil
		}
	}
}

// dependents lists what an uninstall would harm.
func (in *Installation) dependents(ctx context.Context, agent string, down []string) (found []api.Violation, err error) {
	add := func(what, why string) { found = append(found, api.Violation{Field: what, Why: why}) }
	pods, err := in.ownPods(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range pods {
		switch name := "pod " + p.Namespace + "/" + p.Name; {
		case p.DeletionTimestamp != nil:
		case p.Annotations[annotation.Move] != "":
			add(name, "it has moved here, and drover provides its address and files")
		default:
			add(name, "it has the RuntimeClass drover, and could not be stopped without it")
		}
	}
	for _, node := range down {
		add("node "+node, "it is not Ready, so drover can't be removed from it")
	}
	if agent == "" {
		return found, nil
	}
	survey, err := runTask[install.Survey](ctx, in, agent, install.TaskSurvey)
	if err != nil {
		add("mesh", "it could not be asked for moved pods: "+err.Error())
	}
	for _, pod := range survey.Away {
		add("pod "+pod, "it has moved away, and would lose this cluster's Services and API server; its address could be given out again")
	}
	for _, pod := range survey.Moves {
		add("pod "+pod, "it is moving")
	}
	for _, node := range survey.Stranded {
		add("node "+node, "it needs the mesh's servers in this cluster")
	}
	return found, ctx.Err()
}

// deletePods deletes the pods of the RuntimeClass while the wrapper can still stop them. Without the RuntimeClass, the API server
// admits no replacements.
func (in *Installation) deletePods(ctx context.Context, down []string) error {
	class := &nodev1.RuntimeClass{ObjectMeta: metav1.ObjectMeta{Name: annotation.RuntimeClass}}
	if err := in.client.Delete(ctx, class); client.IgnoreNotFound(err) != nil {
		return err
	}
	return await(ctx, in.Progress, func() (waitingFor string, err error) {
		pods, err := in.ownPods(ctx)
		for _, p := range pods {
			if p.DeletionTimestamp == nil {
				err = errors.Join(err, client.IgnoreNotFound(in.client.Delete(ctx, &p)))
			}
			if !slices.Contains(down, p.Spec.NodeName) {
				waitingFor = "pod " + p.Namespace + "/" + p.Name + " to end"
			}
		}
		return waitingFor, err
	})
}

// markNode sets the value of a node's label. With nil, it removes all that drover has written on the Node.
func (in *Installation) markNode(ctx context.Context, name string, value *string) error {
	annotations := map[string]*string{}
	if value == nil {
		annotations[install.MeshNodeAnnotation] = nil
	}
	patch := install.MetadataPatch(map[string]*string{install.RuntimeLabel: value}, annotations)
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	return client.IgnoreNotFound(in.client.Patch(ctx, node, client.RawPatch(types.MergePatchType, patch)))
}

// stopAgents makes the DaemonSet select no node. It is not deleted yet, because it is the template of the tasks.
func (in *Installation) stopAgents(ctx context.Context, down []string) error {
	set := &appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Namespace: in.namespace, Name: install.Name}}
	const patch = `{"spec": {"template": {"spec": {"nodeSelector": {"drover.dev/uninstalled": "true"}}}}}`
	if err := in.client.Patch(ctx, set, client.RawPatch(types.MergePatchType, []byte(patch))); err != nil {
		return client.IgnoreNotFound(err)
	}
	return await(ctx, in.Progress, func() (string, error) {
		nodes, _, err := in.nodes(ctx)
		if slices.ContainsFunc(nodes, func(n Node) bool { return !slices.Contains(down, n.Name) }) {
			return "the agents to stop", err
		}
		return "", err
	})
}

func (in *Installation) cleanNodes(ctx context.Context, nodes, down []string) ([]string, error) {
	in.Progress("removing drover from the nodes")
	notes, errs := make([][]string, len(nodes)), make([]error, len(nodes))
	var servers corev1.NodeList
	if err := in.client.List(ctx, &servers, client.HasLabels{controlPlaneLabel}); err != nil {
		return nil, err
	}
	var controlPlane sync.Mutex // k3s and RKE2 restart their API server with containerd
	inParallel(len(nodes), func(i int) {
		if slices.ContainsFunc(servers.Items, func(n corev1.Node) bool { return n.Name == nodes[i] }) {
			controlPlane.Lock()
			defer controlPlane.Unlock()
		}
		result, err := install.Notes{Notes: []string{"it is not Ready, so drover's files stay on it"}}, error(nil)
		if !slices.Contains(down, nodes[i]) {
			result, err = runTask[install.Notes](ctx, in, nodes[i], install.TaskRemove)
		}
		if err != nil { // the task restarts containerd, which loses the exit code of a container that ends before it is back
			result, err = runTask[install.Notes](ctx, in, nodes[i], install.TaskRemove)
		}
		if err == nil {
			err = in.markNode(ctx, nodes[i], nil)
		}
		if err != nil {
			errs[i] = api.Errorf(api.FailedPrecondition, "removing drover from node "+nodes[i], "%w", err).WithCure("fix that, then uninstall again to resume")
		}
		for _, note := range result.Notes {
			notes[i] = append(notes[i], "node "+nodes[i]+": "+note)
		}
	})
	return slices.Concat(notes...), errors.Join(errs...)
}
