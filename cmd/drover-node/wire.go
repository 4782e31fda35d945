package main

import (
	"context"
	"log/slog"

	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/claims"
	"github.com/drover-mesh/drover/internal/kube/cluster"
	"github.com/drover-mesh/drover/internal/kube/controller"
	"github.com/drover-mesh/drover/internal/kube/install/member"
	"github.com/drover-mesh/drover/internal/kube/policies"
	"github.com/drover-mesh/drover/internal/kube/tokens"
	"github.com/drover-mesh/drover/state"
)

// newNode builds the parts of the agent that talk to the API server. It does not contact that server.
func newNode(k state.KubernetesNode, connection *rest.Config, m *member.Member, webhookAddr string, log *slog.Logger) (kube.Node, error) {
	namespace := m.Namespace
	objects, err := client.New(connection, client.Options{})
	if err != nil {
		return kube.Node{}, err
	}
	requests, err := controller.NewRequests(connection)
	if err != nil {
		return kube.Node{}, err
	}
	self := kube.Place{Cluster: k.Cluster, Node: k.Name}
	keeper := tokens.New(objects, namespace, log.With("part", "tokens"))
	lister := &cluster.Lister{API: objects, Name: k.Name}
	watcher, err := policies.New(connection, objects, self, log.With("part", "policies"))
	if err != nil {
		return kube.Node{}, err
	}
	parts := []kube.Part{cluster.BothEnds(m.PreflightCNI), cluster.BothEnds(watcher.Preflight), claims.New(objects, namespace), keeper}
	return kube.Node{
		KubernetesNode: k,
		Objects:        cluster.New(objects, self, log.With("part", "cluster"), parts...),
		Policies:       watcher,
		Requests:       requests,
		Lister:         lister,
		Tokens:         keeper,
		Run: func(ctx context.Context, mesh kube.Mesh) error {
			config := controller.Config{REST: connection, Self: self, Namespace: namespace, WebhookAddr: webhookAddr, ShareCache: lister.UseCache}
			return controller.Run(ctx, config, mesh, log.With("part", "controller"))
		},
	}, nil
}
