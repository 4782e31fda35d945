package fencing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/state"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inventory
	driver.PodFreezer
}

// Config is what an [Enforcer] works with.
type Config struct {
	Node    *node.Node
	Driver  podDriver
	Owner   *ownership.Owner
	Leases  leases
	Version string // of this agent; a fence of another version is replaced
	// Detach is the command prefix that runs the fence where it outlives the agent. Where that is a systemd unit, it must
	// be stopped with SIGKILL: the fence ignores SIGTERM, since its pods would run on without it.
	Detach []string
	Log    *slog.Logger
}

// New returns the enforcer of a node.
func New(c Config) (*Enforcer, error) {
	program, err := node.Command("fence")
	if err != nil {
		return nil, err
	}
	p := fencePrograms{dir: c.Node.RunPath(node.FenceDir), command: slices.Concat(c.Detach, program)}
	return &Enforcer{
		node: c.Node.Name, version: c.Version, leases: c.Leases, pods: driverCgroups{c.Driver, c.Owner}, egress: fence.NewMute(0), start: p.start, find: p.find,
		clock: fence.Now, log: c.Log, fenced: map[string]bool{}, leaving: map[string]bool{}, expected: map[string]bool{},
	}, nil
}

// fencePrograms starts and finds fences.
type fencePrograms struct {
	dir     string
	command []string
}

func (p fencePrograms) start(ctx context.Context) (fenceProcess, error) {
	f, err := fence.Start(ctx, p.dir, p.command...)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// find returns the fences that live.
func (p fencePrograms) find() ([]fenceProcess, error) {
	found, err := fence.Find(p.dir)
	var all []fenceProcess
	for _, f := range found {
		all = append(all, f)
	}
	return all, err
}

// driverCgroups implements [podCgroups] with a pod driver.
type driverCgroups struct {
	Driver podDriver
	owner  *ownership.Owner
}

func (e driverCgroups) Enclose(ctx context.Context, uid string) (string, error) {
	f, err := e.Driver.PodCgroup(ctx, uid)
	if err != nil {
		return "", err
	}
	return f.Path(), nil
}

func (e driverCgroups) Freeze(ctx context.Context, uid string) error {
	f, err := e.Driver.PodCgroup(ctx, uid)
	if err != nil {
		return err
	}
	return f.Freeze(ctx)
}

func (e driverCgroups) Frozen(uid string) bool {
	frozen, err := e.Driver.PodFrozen(uid)
	return err == nil && frozen
}

func (e driverCgroups) Known(uid string) bool {
	_, err := e.Driver.Info(uid)
	return err == nil
}

func (e driverCgroups) Stale(s state.Pod) bool {
	anew, err := e.owner.AwaitsStart(s)
	return anew || err != nil
}

func (e driverCgroups) Live() (live []string, err error) {
	all, err := e.Driver.UIDs()
	if err != nil {
		return nil, err
	}
	for _, uid := range all {
		status, err := e.Driver.Status(uid)
		if err != nil && !errors.Is(err, driver.ErrNotFound) {
			return nil, err
		}
		if !status.Live {
			continue
		}
		if info, err := e.Driver.Info(uid); err == nil && info.Failover {
			live = append(live, uid)
		}
	}
	return live, nil
}

// EndAll ends what fences there are: nothing of this host's pods is to be left.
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
