// Package reset removes everything that an agent has made on its host.
package reset

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/drills/faults"
	"github.com/drover-mesh/drover/agent/internal/drills/netfault"
	"github.com/drover-mesh/drover/agent/internal/drills/witness"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/shield"
	"github.com/drover-mesh/drover/agent/internal/measure/traffic"
	"github.com/drover-mesh/drover/agent/internal/network/dns"
	"github.com/drover-mesh/drover/agent/internal/network/doorbell"
	"github.com/drover-mesh/drover/agent/internal/network/neighbor"
	"github.com/drover-mesh/drover/agent/internal/network/policy"
	"github.com/drover-mesh/drover/agent/internal/network/service"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/agent/tunnel"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/volumes"
)

// Host resets this host; see agent.Reset.
func Host(ctx context.Context, c configs.Config, log *slog.Logger) error {
	if err := os.MkdirAll(filepath.Dir(c.Socket), 0o700); err != nil {
		return err
	}
	place, err := api.ListenUnix(c.Socket) // so that none is started meanwhile
	if err != nil {
		return err
	}
	// Their network goes first: a copy that waits here for its pod's arrival elsewhere must not tell clients that it ends.
	errs := []error{fencing.EndAll(ctx, c.RunDir), route.Sweep(ctx, route.Config{Log: log}), shield.RemoveShield()}
	errs = append(errs, tunnel.StopTraversal(ctx, c.RunDir), tunnel.Sweep(), fence.NewMute(0).Sweep())
	errs = append(errs, nft.Remove(0, service.Table), nft.Remove(0, policy.Table), nft.Remove(0, traffic.Table), nft.Remove(0, doorbell.Table))
	errs = append(errs, endDrill(ctx, c.RunDir), dns.Remove(ctx, c.RunDir), neighbor.Remove())
	runtime, err := OpenBareRuntime(c, log)
	if err == nil {
		err = runtime.RemoveAll(ctx)
	}
	if err == nil {
		err = removeCgroups(ctx, c)
	}
	errs = append(errs, err, place.Close())
	for _, dir := range []string{c.RunDir, c.StateDir} {
		if err := errors.Join(errs...); err != nil { // a removal would go through what is mounted, and take the traces of what runs
			return err
		}
		errs = append(errs, clearOut(dir))
	}
	inodes.Sweep()
	return errors.Join(errs...)
}

// endDrill removes what a drill has on this host.
func endDrill(ctx context.Context, runDir string) error {
	sampler := witness.Witness{Node: &node.Node{RunDir: runDir}}
	return errors.Join(faults.HealAll(ctx, runDir), netfault.HealAll(), sampler.Stop())
}

// removeCgroups removes the cgroup of all pods, also that of an agent before with the other driver.
func removeCgroups(ctx context.Context, c configs.Config) error {
	before := configs.Assumed()
	return errors.Join(
		pod.RemoveCgroups(ctx, pod.CgroupDriver(c.CgroupDriver), c.CgroupParent),
		pod.RemoveCgroups(ctx, pod.CgroupDriver(before.CgroupDriver), before.CgroupParent),
	)
}

// Leftovers names the pods that Host would end and remove.
func Leftovers(c configs.Config, log *slog.Logger) ([]string, error) {
	names := []string{}
	if _, err := os.Stat(RuntimeConfig(c, log).StateDir); errors.Is(err, fs.ErrNotExist) {
		return names, nil
	}
	runtime, err := OpenBareRuntime(c, log)
	if err != nil {
		return nil, err
	}
	pods, err := runtime.List()
	if err != nil {
		return nil, err
	}
	for _, p := range pods {
		names = append(names, p.Name)
	}
	return names, nil
}

// RuntimeConfig returns the settings of the host's pod runtime.
func RuntimeConfig(c configs.Config, log *slog.Logger) pod.Config {
	return pod.Config{
		StateDir: filepath.Join(c.StateDir, node.RuntimeDir), RunDir: c.RunDir,
		CgroupDriver: pod.CgroupDriver(c.CgroupDriver), CgroupParent: c.CgroupParent, Log: log.With("part", "pod"),
	}
}

// OpenBareRuntime opens the runtime also where its programs have been removed, and nothing can run any more.
func OpenBareRuntime(c configs.Config, log *slog.Logger) (*pod.Runtime, error) {
	settings := RuntimeConfig(c, log)
	for name, program := range map[string]*string{"runc": &settings.Runc, "conmon": &settings.Conmon} {
		if path, err := exec.LookPath(name); err == nil {
			name = path
		}
		*program = name
	}
	return pod.Open(settings)
}

// clearOut removes a directory of the agent's, with what is mounted below it; a mount point itself is left empty.
func clearOut(dir string) error {
	path, err := filepath.EvalSymlinks(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.Mode().Perm()&0o077 != 0 { // as no agent makes it: it may be anybody's
		return fmt.Errorf("%s is open to others than root, so that drover didn't make it: if all that is there may go, chmod 700 %[1]s", path)
	}
	if err := volumes.UnmountBelow(path); err != nil {
		return err
	}
	return disk.RemoveTree(path)
}
