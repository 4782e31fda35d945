package api

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// A Mover moves the pods of one node.
type Mover interface {
	Migrate(ctx context.Context, pod, to string, o MoveOptions, progress Progress) (Report, error)
	Preflight(ctx context.Context, pod, to string, o MoveOptions) (Preflight, error)
	CancelMigration(ctx context.Context, pod string) (Migration, error)
}

// NewKubeletMover returns a client for the pods of another node's kubelet.
func NewKubeletMover(peers *http.Client, self, node string) Mover {
	c := NewPeerClient(peers, self, node)
	kubelets := droverv1connect.NewKubeletsClient(peers, "http://"+node, connect.WithInterceptors(forwarding(self)), connect.WithReadMaxBytes(maxMessage))
	c.migrations = kubeletMigrations{c.migrations, kubelets}
	return c
}

// kubeletMigrations sends moves to the Kubelets service, which has the same messages.
type kubeletMigrations struct {
	droverv1connect.MigrationsClient
	kubelets droverv1connect.KubeletsClient
}

func (k kubeletMigrations) Migrate(ctx context.Context, req *droverv1.MigrateRequest) (*connect.ServerStreamForClient[droverv1.MigrateResponse], error) {
	return k.kubelets.MoveKubeletPod(ctx, req)
}

func (k kubeletMigrations) Cancel(ctx context.Context, req *droverv1.CancelRequest) (*droverv1.CancelResponse, error) {
	return k.kubelets.CancelKubeletMove(ctx, req)
}
