package fencing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// Config holds the dependencies of an [Enforcer].
type Config struct {
	Node    *node.Node
	Driver  podDriver
	Owner   *ownership.Owner
	Leases  leases
	Version string // this agent's version; a fence of another version is replaced
	// Detach is the command prefix that lets the fence outlive the agent. A systemd unit must stop the fence with SIGKILL: it
	// ignores SIGTERM, because its pods would keep running without it.
	Detach []string
	// Gated reports whether an incoming pod is not yet allowed to run.
	Gated func(uid string) bool
	Log   *slog.Logger
}

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inventory
	driver.PodFreezer
}

// New returns the enforcer of a node.
func New(c Config) (*Enforcer, error) {
	program, err := node.Command("fence")
	if err != nil {
		return nil, err
	}
	p := fenceLauncher{dir: c.Node.RunPath(node.FenceDir), command: slices.Concat(c.Detach, program)}
	return &Enforcer{
		node: c.Node.Name, version: c.Version, leases: c.Leases, pods: driverCgroups{c.Driver, c.Owner},
		egress: fence.NewMute(0), start: p.start, find: p.find, clock: fence.Now, gated: c.Gated, log: c.Log,
		fenced: map[string]bool{}, leaving: map[string]bool{}, expected: map[string]bool{},
	}, nil
}

// EndAll stops all fences, even if they hold pods. Call it only when removing all pods of this host.
func EndAll(ctx context.Context, runDir string) error {
	found, err := fence.Find(filepath.Join(runDir, node.FenceDir))
	if err != nil {
		return err
	}
	for _, f := range found {
		if err := f.End(ctx, true); err != nil {
			return fmt.Errorf("ending the fence: %w", err)
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
}

// fenceLauncher starts and finds fence processes.
type fenceLauncher struct {
	dir     string
	command []string
}

func (p fenceLauncher) start(ctx context.Context) (fenceProcess, error) {
	f, err := fence.Start(ctx, p.dir, p.command...)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// find returns the running fences.
func (p fenceLauncher) find() ([]fenceProcess, error) {
	found, err := fence.Find(p.dir)
	var all []fenceProcess
	for _, f := range found {
		all = append(all, f)
	}
	return all, err
}

// driverCgroups implements [podCgroups] with a pod driver.
type driverCgroups struct {
	pods  podDriver
	owner *ownership.Owner
}

func (c driverCgroups) Create(ctx context.Context, uid string) (string, error) {
	f, err := c.pods.PodCgroup(ctx, uid)
	if err != nil {
		return "", err
	}
	return f.Path(), nil
}

func (c driverCgroups) Freeze(ctx context.Context, uid string) error {
	f, err := c.pods.PodCgroup(ctx, uid)
	if err != nil {
		return err
	}
	return f.Freeze(ctx)
}

func (c driverCgroups) Frozen(uid string) bool {
	frozen, err := c.pods.PodFrozen(uid)
	return err == nil && frozen
}

func (c driverCgroups) Known(uid string) bool {
	_, err := c.pods.Info(uid)
	return err == nil
}

func (c driverCgroups) Stale(s state.Pod) bool {
	awaits, err := c.owner.AwaitsStart(s)
	return awaits || err != nil
}

func (c driverCgroups) Live() (live []string, err error) {
	all, err := c.pods.UIDs()
	if err != nil {
		return nil, err
	}
	for _, uid := range all {
		status, err := c.pods.Status(uid)
		if err != nil && !errors.Is(err, driver.ErrNotFound) {
			return nil, err
		}
		if !status.Live {
			continue
		}
		if info, err := c.pods.Info(uid); err == nil && info.Failover {
			live = append(live, uid)
		}
	}
	return live, nil
}
