package dispatch

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// askTimeout limits each request for an inventory or a cordon.
	askTimeout = 5 * time.Second
	// maxInventory limits a node's inventory, in bytes.
	maxInventory = 4 << 20
	// cordonAttempts is how many agents of a cluster are asked to change a Node object.
	cordonAttempts = 3
)

// Kubelet is the agent of a Kubernetes node.
type Kubelet interface {
	api.Mover
	Inventory(ctx context.Context) (state.Inventory, error)
	// Cordon changes any Node object of the cluster.
	Cordon(ctx context.Context, node string, cordoned bool) error
}

// kubeletClient is the part of the Kubelets service that has no streams, so this node can call its own handler.
type kubeletClient interface {
	GetInventory(context.Context, *droverv1.GetInventoryRequest) (*droverv1.GetInventoryResponse, error)
	CordonKubelet(context.Context, *droverv1.CordonKubeletRequest) (*droverv1.CordonKubeletResponse, error)
}

func (d *Dispatcher) kubeletAt(node string) kubeletClient {
	if node == d.Node && d.Kubelet != nil {
		return kubeletHandler{d.Kubelet}
	}
	return droverv1connect.NewKubeletsClient(d.Peers, "http://"+node, connect.WithReadMaxBytes(maxInventory))
}

// inventories asks all Kubernetes nodes at once.
func (d *Dispatcher) inventories(ctx context.Context, v state.View) map[string]state.Inventory {
	all, readiness := map[string]state.Inventory{}, sync.OnceValue(d.Readiness)
	var up []string
	for _, n := range v.Nodes() {
		switch {
		case n.Kubernetes == nil:
		case v.FeatureLevel() < state.LevelPlacement:
			all[n.Name] = state.Inventory{Missing: fmt.Sprintf("that needs feature level %d", state.LevelPlacement)}
		case readiness()(n.Name) != "":
			all[n.Name] = state.Inventory{Missing: readiness()(n.Name)}
		default:
			up = append(up, n.Name)
		}
	}
	for _, a := range task.AskAll(ctx, up, task.Bounds{Timeout: askTimeout}, d.inventoryOf) {
		if all[a.Node] = a.Value; a.Err != nil {
			all[a.Node] = state.Inventory{Missing: events.Clip(a.Err.Error())}
		}
	}
	return all
}

func (d *Dispatcher) inventoryOf(ctx context.Context, node string) (inventory state.Inventory, err error) {
	resp, err := d.kubeletAt(node).GetInventory(ctx, &droverv1.GetInventoryRequest{})
	if err == nil {
		err = json.Unmarshal(resp.GetInventory(), &inventory)
	}
	return inventory, err
}

// cordonKubelet changes the Node object of n through any live agent of its cluster, since n itself may be down.
func (d *Dispatcher) cordonKubelet(ctx context.Context, v state.View, n state.Node, cordoned bool) error {
	err := fmt.Errorf("no agent of cluster %s is up", n.Kubernetes.Cluster)
	ready, attempts := d.Readiness(), 0
	for _, via := range append([]state.Node{n}, v.Nodes()...) {
		if via.Kubernetes == nil || via.Kubernetes.Cluster != n.Kubernetes.Cluster || ready(via.Name) != "" || attempts == cordonAttempts {
			continue
		}
		attempts++
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		_, err = d.kubeletAt(via.Name).CordonKubelet(ctx, &droverv1.CordonKubeletRequest{Name: n.Kubernetes.Name, Cordoned: cordoned})
		cancel()
		if err == nil {
			return nil
		}
	}
	return api.Errorf(api.Unavailable, "changing the cordon of Node "+n.Kubernetes.Name, "%w", err).WithCure("run kubectl drover doctor, and try again")
}

// Handler serves this node's kubelet to other nodes.
func (d *Dispatcher) Handler(options ...connect.HandlerOption) (string, http.Handler) {
	return droverv1connect.NewKubeletsHandler(kubeletHandler{d.Kubelet}, options...)
}

type kubeletHandler struct{ local Kubelet }

func (h kubeletHandler) GetInventory(ctx context.Context, _ *droverv1.GetInventoryRequest) (*droverv1.GetInventoryResponse, error) {
	inventory, err := h.local.Inventory(ctx)
	if err != nil {
		return nil, api.Errorf(api.Unavailable, "asking the API server", "%w", err)
	}
	data, err := json.Marshal(inventory)
	return &droverv1.GetInventoryResponse{Inventory: data}, err
}

func (h kubeletHandler) MoveKubeletPod(ctx context.Context, req *droverv1.MigrateRequest, stream *connect.ServerStream[droverv1.MigrateResponse]) error {
	return api.ServeMove(ctx, h.local, req, stream)
}

func (h kubeletHandler) CancelKubeletMove(ctx context.Context, req *droverv1.CancelRequest) (*droverv1.CancelResponse, error) {
	_, err := h.local.CancelMigration(ctx, req.GetName())
	return &droverv1.CancelResponse{}, err
}

func (h kubeletHandler) CordonKubelet(ctx context.Context, req *droverv1.CordonKubeletRequest) (*droverv1.CordonKubeletResponse, error) {
	return &droverv1.CordonKubeletResponse{}, h.local.Cordon(ctx, req.GetName(), req.GetCordoned())
}
