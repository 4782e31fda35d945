package node

import (
	"context"
	"log/slog"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// Describe returns this node's record for the mesh. What it can't find out is logged and left empty.
func (n *Node) Describe(ctx context.Context, c configs.Config, version string, log *slog.Logger) state.Node {
	self := state.Node{
		Name: c.Node, Site: c.Site, Addr: c.Address, Gossip: c.Gossip, Arch: runtime.GOARCH,
		Version: state.VersionWithLevel(version, state.MaxFeatureLevel), Server: c.Role == configs.Server, Configured: c.Labels,
	}
	features, err := n.Features(ctx)
	if err != nil {
		log.Warn("could not probe CRIU; pods can't move until it works", "err", err)
	} else {
		self.CRIU, self.Kernel = features.Version.String(), features.KernelRelease
	}
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		log.Warn("could not read the memory size", "err", err)
	} else {
		self.Capacity = state.Resources{CPU: 1000 * int64(runtime.NumCPU()), Memory: int64(info.Totalram) * int64(info.Unit)}
	}
	if self.CPUFlags, err = criu.CPUFlags(); err != nil {
		log.Warn("could not read the CPU flags", "err", err)
	}
	slices.Sort(self.CPUFlags)
	return self
}

// ociRuntime is the program that runs containers.
type ociRuntime interface {
	RuntimeVersion(ctx context.Context) (string, error)
}

// Facts returns what preflight compares between the two ends of a move.
func (n *Node) Facts(ctx context.Context, oci ociRuntime) (migrate.HostFacts, error) {
	features, err := n.Features(ctx)
	if err != nil {
		return migrate.HostFacts{}, err
	}
	f := migrate.HostFacts{
		Arch: runtime.GOARCH, Kernel: features.KernelRelease, PageSize: os.Getpagesize(), CRIU: features.Version, TimeNS: features.TimeNS,
		Preserves: n.preserves(features),
	}
	if f.CPU, err = criu.DumpCPU(ctx, ""); err != nil {
		return f, err
	}
	if f.CPUFlags, err = criu.CPUFlags(); err != nil {
		return f, err
	}
	f.Runtime, err = oci.RuntimeVersion(ctx)
	return f, err
}

// preserves returns the kinds of state that this node's agent, CRIU and kernel can keep.
func (n *Node) preserves(features criu.Features) preserve.Set {
	kinds := preserve.Supported(features.HasPatch)
	if n.KernelLacks == nil {
		return kinds
	}
	return slices.DeleteFunc(kinds, n.KernelLacks().Has)
}
