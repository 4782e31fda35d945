package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/drover-mesh/drover/agent"
	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/daemon"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/controller"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/kube/install/host"
	"github.com/drover-mesh/drover/internal/kube/install/member"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/task"
)

// plainConfig exists on a host that has joined a mesh with drover mesh init or join.
const plainConfig = "/etc/drover/agent.yaml"

// prepare installs drover's programs and containerd's handler. It needs the API server only if containerd must restart.
func prepare(ctx context.Context, s install.Settings, log *slog.Logger) error {
	if _, err := os.Stat(plainConfig); err == nil {
		return fmt.Errorf("this host is a plain node of a mesh, as %s exists; run drover agent reset and drover mesh leave on it", plainConfig)
	}
	if err := s.Cluster.CheckMovableCIDR(); err != nil { // before containerd restarts for it
		return err
	}
	containerd, err := host.FindContainerd(s.Containerd, s.Cluster, log)
	if err != nil {
		return err
	}
	if err := host.Stage(podPath(imageDir), shim.BinDir); err != nil {
		return err
	}
	if err := containerd.LinkRunc(ctx, shim.RuncLink); err != nil {
		return err
	}
	cni, err := containerd.CNI(ctx, s.CNI)
	if err != nil {
		return err
	}
	if err := errors.Join(cni.Save(install.Dir), cni.InstallPlugin(shim.BinDir)); err != nil {
		return err
	}
	if err := system().Apply(ctx); err != nil {
		log.Warn("could not apply all settings to the node; kubectl drover doctor shows what it lacks", "err", err)
	}
	clients, err := kubernetes.NewForConfig(restConfig(s.Cluster.APIServer))
	if err != nil {
		return err
	}
	turn := member.Turn{Leases: clients.CoordinationV1().Leases(os.Getenv("POD_NAMESPACE")), Node: os.Getenv("NODE_NAME"), Waiting: func(why string) {
		log.Info(why)
		_ = os.WriteFile(podPath(statusFile), []byte(why), 0o644) // the log has it too
	}}
	return containerd.AddHandler(ctx, func(change func() error) error { return turn.Do(ctx, change) })
}

func system() host.System { return host.System{From: podPath(systemDir), Root: "/"} }

// apiService returns the address that the kubelet gives the pod for the API server.
func apiService() string {
	return net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"))
}

// restConfig returns the connection of the pod's service account. client-go reads the token again when the kubelet rotates it.
func restConfig(server string) *rest.Config {
	return &rest.Config{
		Host: cmp.Or(server, "https://"+apiService()), BearerTokenFile: podPath(accountDir + "/token"),
		TLSClientConfig: rest.TLSClientConfig{CAFile: podPath(accountDir + "/ca.crt")},
		UserAgent:       "drover-node/" + version, QPS: 50, Burst: 100,
	}
}

// runAgent joins the mesh if necessary, and runs the agent until ctx ends.
func runAgent(ctx context.Context, s install.Settings, log *slog.Logger) error {
	if err := daemon.Prepare(ctx); err != nil {
		return err
	}
	cni, err := host.LoadCNI(install.Dir)
	if err != nil {
		return err
	}
	connection := restConfig(s.Cluster.APIServer)
	clients, err := kubernetes.NewForConfig(connection)
	if err != nil {
		return err
	}
	name, namespace := os.Getenv("NODE_NAME"), os.Getenv("POD_NAMESPACE")
	reporter := member.NewReporter(clients, namespace, os.Getenv("POD_NAME"), name, podPath(statusFile), log)
	m := &member.Member{Client: clients, Settings: s, Node: name, Namespace: namespace, Dir: install.Dir, Reporter: reporter, Log: log}
	m.Chainer = &host.Chainer{CNI: cni, From: shim.BinDir, Settings: s.CNI}
	if service, err := netip.ParseAddrPort(apiService()); err == nil && service.Addr().Is4() {
		m.APIService = service
	}

	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	loops.Go(func() { reporter.Run(ctx) })
	loops.Go(func() { keepChained(ctx, m) })

	config, described, err := m.Start(ctx)
	if err != nil {
		return err
	}
	log = config.Log.Logger(os.Stderr)
	daemon.RedirectStandardLog(log)
	controller.UseLogger(log.With("part", "controller"))
	webhook := netip.AddrPortFrom(config.Address.Addr(), s.Cluster.WebhookPort)
	node, err := newNode(described, connection, m, webhook.String(), log)
	if err != nil {
		return err
	}
	controllers := node.Run
	node.Run = func(ctx context.Context, mesh kube.Mesh) error {
		reporter.Joined()
		self := api.NewClient(config.Socket)
		loops.Go(func() { defer self.Close(); m.Keep(ctx, self, mesh) })
		return controllers(ctx, mesh)
	}
	return agent.RunOnKubernetes(ctx, config, version, log, node)
}

// keepChained adds drover's plugin to the CNI's configuration whenever it is missing, until ctx ends.
func keepChained(ctx context.Context, m *member.Member) {
	failed := task.LogOnce(m.Log.Warn, "pods can't move to or from this node")
	for {
		_, err := m.CheckCNI()
		failed.Note(ctx, err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}
