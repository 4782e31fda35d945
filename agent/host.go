package agent

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/driver/kubelet"
	"github.com/drover-mesh/drover/agent/internal/kubernetes"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/server/reset"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/transport"
)

// resources are what an agent opens on its host before it joins the mesh.
type resources struct {
	identity *transport.Identity
	node     *node.Node
	events   *events.Log
	stores   storage.Stores
	kernel   source.KernelReaders
	backlog  backlog.Reader
	devices  *routing.Devices
	runtime  *pod.Runtime
	hostPods *host.Driver

	// These differ between a plain host and a Kubernetes node.
	driver  driver.Driver
	sandbox func(uid string) (netns string, err error)
	kubelet kubernetes.Steps
}

func (a *agent) openHost(ctx context.Context) (err error) {
	c := a.config
	if a.identity, err = transport.LoadIdentity(c.Identity); err != nil {
		return err
	}
	if a.identity.Node != c.Node {
		return fmt.Errorf("the identity in %s is that of node %s", c.Identity, a.identity.Node)
	}
	a.onClose(a.backlog.Close)
	lacks := sync.OnceValue(func() preserve.Set { return routing.KernelLacks(a.log, &a.backlog) })
	a.node = &node.Node{Name: c.Node, StateDir: c.StateDir, RunDir: c.RunDir, KernelLacks: lacks}
	if err := makeDirs(a.node, c, a.log); err != nil {
		return err
	}
	a.events = events.Open(a.node.StatePath(node.HistoryFile), c.Node, a.log.With("part", "history"))
	a.onClose(a.events.Close)
	a.kernel = source.OpenKernelReaders(a.log)
	a.onClose(a.kernel.Close)
	if a.stores, err = storage.Open(a.node, storage.Limits{Disk: int64(c.DiskLimit), Cache: int64(c.KeepLimit)}, a.log); err != nil {
		return err
	}
	open := a.openPlain
	if a.kubernetes != nil {
		open = a.openKubelet
	}
	if err := open(); err != nil {
		return err
	}
	if a.devices, err = routing.Open(ctx, c, a.runtime.Apart(), a.log); err != nil {
		return err
	}
	a.onClose(a.devices.Close)
	return nil
}

func (a *agent) openPlain() (err error) {
	if a.runtime, err = pod.Open(reset.RuntimeConfig(a.config, a.log)); err != nil {
		return err
	}
	a.runtime.OnPreStop(a.preStop)
	a.runtime.UseClusterDNS(a.usesClusterDNS)
	a.runtime.UseServices(a.serviceVariables)
	a.hostPods = host.New(a.node, a.runtime, a.stores.Layers, a.log)
	a.driver = a.hostPods
	return nil
}

func (a *agent) openKubelet() (err error) {
	// The runtime has no pod here, but provides the cgroup for processes that outlive the agent.
	if a.runtime, err = reset.OpenBareRuntime(a.config, a.log); err != nil {
		return err
	}
	a.hostPods = host.New(a.node, a.runtime, a.stores.Layers, a.log)
	d, err := kubelet.New(shim.Dir, a.runtime.Apart(), a.log.With("part", "kubelet"))
	if err != nil {
		return err
	}
	a.driver, a.sandbox, a.kubelet = d, d.Sandbox, kubernetes.Declare(a.config, *a.kubernetes, d, pod.PlacementOf)
	return nil
}

// makeDirs creates the node's directories and mounts the page store.
func makeDirs(n *node.Node, c configs.Config, log *slog.Logger) error {
	if err := n.MakeDirs(); err != nil {
		return err
	}
	if err := durable.MkdirAll(c.PageStore.Dir, 0o700); err != nil {
		return err
	}
	if err := paging.MountTmpfs(c.RunDir, c.PageStore.Dir); err != nil {
		log.Warn("could not give the page store its own tmpfs; large pods may have to move here in stop-copy mode", "err", err)
	}
	if err := inodes.Usable(); err != nil {
		log.Warn("files of pods can't keep their inode numbers on this node; open SQLite databases become read-only when they move here", "err", err)
	}
	inodes.Sweep()
	return migrate.MakeJournals(n.StatePath(node.JournalsDir))
}
