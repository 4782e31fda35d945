package kube

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/state"
)

// Mesh is this node's agent, as the controllers see it. Its errors are of type [*api.Error].
type Mesh interface {
	// View returns the mesh's committed state, and Watch signals that it may have changed, until ctx ends.
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
	// Move moves a pod of this node, and returns when both clusters are cleaned up. If a move with that ID has begun already, even
	// under an earlier agent, Move follows it or returns its result; r.Pod may then be nil. The end of ctx does not cancel it.
	Move(ctx context.Context, r Request, progress api.Progress) (api.Report, error)
	// Cancel cancels a move away from this node, and does not wait. It has no effect after the point of no return.
	Cancel(id string)
	// DryRun checks and forecasts a move. It changes nothing.
	DryRun(ctx context.Context, r Request) (api.Preflight, error)
	// OpenGroup chooses a Node for each pod, and opens the group r.ID unless there is only one pod or dryRun is set. It ignores r.Pod.
	OpenGroup(ctx context.Context, r Request, pods []corev1.Pod, dryRun bool) (nodes []string, err error)
	// AbortGroup aborts a group, unless it is decided.
	AbortGroup(ctx context.Context, id, reason string) error
	// MeshPod returns the mesh's record of a Pod object on this node. A pod that has never moved has none.
	MeshPod(pod types.UID) (state.Pod, bool)
	// Join updates the mesh's description of this node.
	Join(ctx context.Context, k state.KubernetesNode) error
	// SetReady records whether that Pod object is Ready, for the Services of its former clusters.
	SetReady(ctx context.Context, pod types.UID, ready bool) error
}

// Request asks for a move.
type Request struct {
	// ID is a DNS label that is never used for another move.
	ID        string
	Migration Reference
	Pod       *corev1.Pod
	// Cluster, Node and NodeSelector restrict the target. Cluster defaults to the pod's own. Of several nodes, the first that passes
	// preflight is used.
	Cluster, Node string
	NodeSelector  map[string]string
	Options       api.MoveOptions
}

// Requests lets an agent ask its own cluster for a move, as a user would.
type Requests interface {
	Pod(ctx context.Context, namespace, name string) (*corev1.Pod, error)
	// Create and Refresh update m from the API server's response.
	Create(ctx context.Context, m *v1alpha1.Migration) error
	Refresh(ctx context.Context, m *v1alpha1.Migration) error
	// Delete cancels a Migration.
	Delete(ctx context.Context, m *v1alpha1.Migration) error
	// Cordon marks a Node as unschedulable, or undoes that. It leaves a cordon alone that someone else has set.
	Cordon(ctx context.Context, node string, cordoned bool) error
}

// Lister tells the mesh what it needs to plan moves from and to this node.
type Lister interface {
	// Pods returns the node's pods of the RuntimeClass that have an address and have not ended. It sends no request.
	Pods(ctx context.Context) ([]ListedPod, error)
	// Node returns the node's inventory without its pods.
	Node(ctx context.Context) (state.Inventory, error)
}

// ListedPod is a Pod object with its requests.
type ListedPod struct {
	*corev1.Pod
	Requests state.Resources
	// Unmovable is why it can't move to any node, or "".
	Unmovable string
}

// Node is what the agent of a Kubernetes node needs besides its configuration.
type Node struct {
	state.KubernetesNode
	// Objects is called during moves.
	Objects Cluster
	// Requests starts the moves that the mesh asks for, and Lister lets it plan them.
	Requests Requests
	Lister   Lister
	// Policies is run by the agent, which enforces them for moved pods.
	Policies Policies
	// Tokens is run by the agent, and answers other clusters through it.
	Tokens Tokens
	// Run runs the controllers until ctx ends. It is called once the node has joined the mesh. An error stops the agent.
	Run func(ctx context.Context, mesh Mesh) error
}
