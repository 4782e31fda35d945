package wrapper

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
)

// describe returns the record of a new container.
func describe(c call, bundle string, spec *specs.Spec) shim.Container {
	container := shim.Container{
		ID: c.id, Pod: spec.Annotations[criPodUID], Name: spec.Annotations[criName], Sandbox: spec.Annotations[criSandbox], Created: time.Now(),
		Bundle: bundle, RuncRoot: c.root(), Cgroup: cgroupPath(spec.Linux.CgroupsPath, c.systemd()),
		Root: spec.Root.Path, Binds: map[string]string{}, Masked: spec.Linux.MaskedPaths,
	}
	container.Wrapper, _ = os.Executable() // starting a placeholder reports the error
	if container.Options = []string{"--root", c.root()}; c.systemd() {
		container.Options = append(container.Options, "--systemd-cgroup")
	}
	if !filepath.IsAbs(container.Root) {
		container.Root = filepath.Join(bundle, container.Root)
	}
	for _, m := range spec.Mounts {
		if isBind(m) && !isImageVolume(m, c.id) {
			container.Binds[path.Join("/", m.Destination)] = m.Source
		}
	}
	if spec.Annotations[criType] == "sandbox" {
		container.Name, container.Sandbox, container.LogDir = shim.Sandbox, c.id, spec.Annotations[criPodLogDirName]
		if ns, ok := namespace(spec, specs.NetworkNamespace); ok {
			container.NetNS = ns.Path
		}
		return container
	}
	if container.Unmovable = obstacle(container, spec); container.Unmovable == "" {
		container.Unmovable = findLayers(&container)
	}
	return container
}

// obstacle returns why a container with that configuration can't move, or "".
func obstacle(container shim.Container, spec *specs.Spec) string {
	_, users := namespace(spec, specs.UserNamespace)
	switch {
	case users:
		return "it has a user namespace"
	case slices.ContainsFunc(spec.Mounts, func(m specs.Mount) bool { return isKernelTree(m) && !slices.Contains(m.Options, "ro") }):
		return "it is privileged, or may write to its cgroup"
	case len(spec.Linux.Devices) > 0:
		return "it has the device " + spec.Linux.Devices[0].Path
	case spec.Process.SelinuxLabel != "":
		return "it has an SELinux label"
	case container.Cgroup == "":
		return fmt.Sprintf("drover can't locate its cgroup %q", spec.Linux.CgroupsPath)
	}
	return ""
}

func isKernelTree(m specs.Mount) bool { return m.Type == "sysfs" || isCgroup(m) }

func isCgroup(m specs.Mount) bool { return m.Type == "cgroup" || m.Type == "cgroup2" }

func isBind(m specs.Mount) bool {
	return m.Type == "bind" || slices.Contains(m.Options, "bind") || slices.Contains(m.Options, "rbind")
}

// isImageVolume reports whether containerd has made a mount for a VOLUME of the container's image.
func isImageVolume(m specs.Mount, id string) bool {
	return isBind(m) && strings.HasSuffix(filepath.Dir(m.Source), "/containers/"+id+"/volumes")
}

func namespace(spec *specs.Spec, kind specs.LinuxNamespaceType) (specs.LinuxNamespace, bool) {
	if i := slices.IndexFunc(spec.Linux.Namespaces, func(ns specs.LinuxNamespace) bool { return ns.Type == kind }); i >= 0 {
		return spec.Linux.Namespaces[i], true
	}
	return specs.LinuxNamespace{}, false
}

// cgroupPath returns the path of a cgroup from the root of each hierarchy, or "". With systemd it is configured as
// SLICE:PREFIX:NAME, and the dashes in a slice's name give its parents (runc's docs/systemd.md).
func cgroupPath(configured string, systemd bool) string {
	if !systemd {
		if configured = path.Clean(configured); !path.IsAbs(configured) || path.Dir(configured) == "/" {
			return ""
		}
		return configured
	}
	parts := strings.Split(configured, ":")
	slice, ok := strings.CutSuffix(parts[0], ".slice")
	if len(parts) != 3 || !ok || strings.Contains(configured, "/") || slices.Contains(strings.Split(slice, "-"), "") {
		return ""
	}
	dir := "/"
	for i, r := range slice + "-" {
		if r == '-' {
			dir += slice[:i] + ".slice/"
		}
	}
	return dir + parts[1] + "-" + parts[2] + ".scope"
}

// findLayers fills in the directories of the container's overlay. It returns why its writable layer can't move, or "".
func findLayers(container *shim.Container) string {
	root, err := filepath.EvalSymlinks(container.Root)
	var mounts []*mountinfo.Info
	if err == nil {
		mounts, err = mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != root, false })
	}
	if err != nil {
		return "reading its mounts has failed: " + err.Error()
	}
	if len(mounts) == 0 || mounts[len(mounts)-1].FSType != "overlay" {
		return "containerd doesn't use the overlayfs snapshotter for it"
	}
	options := strings.Split(mounts[len(mounts)-1].VFSOptions, ",")
	for _, feature := range []string{"metacopy", "redirect_dir"} { // the kernel shows an option only if it is not the default
		usual, _ := os.ReadFile("/sys/module/overlay/parameters/" + feature)
		set := slices.ContainsFunc(options, func(o string) bool { return strings.HasPrefix(o, feature+"=") })
		if slices.Contains(options, feature+"=on") || !set && string(usual) == "Y\n" {
			return "its overlay has " + feature + "=on, which ties its writable layer to this node"
		}
	}
	if container.Upper, container.Lowers = parseLayers(options); container.Upper == "" || len(container.Lowers) == 0 {
		return "its overlay has no writable layer"
	}
	return ""
}

// parseLayers returns the directories in the mount options of an overlay. If an image has many layers, containerd names them
// relative to its directory of snapshots, in which the upper directory is NUMBER/fs.
func parseLayers(options []string) (upper string, lowers []string) {
	for _, option := range options {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "upperdir":
			upper = value
		case "lowerdir", "lowerdir+":
			lowers = append(lowers, strings.Split(value, ":")...)
		}
	}
	for i, lower := range lowers {
		if !filepath.IsAbs(lower) {
			lowers[i] = filepath.Join(upper, "..", "..", lower)
		}
	}
	return upper, lowers
}

// adapt gives a new container the mounts that the agent's own pods have; see package runc. CRIU would archive each tmpfs with tar
// during the freeze, and could not move the other mounts at all. After an error, spec is as it was.
func (w Wrapper) adapt(container *shim.Container, spec *specs.Spec) error {
	if container.Name == shim.Sandbox {
		disableMPTCP(container, spec)
	}
	if container.Name == shim.Sandbox || container.Unmovable != "" {
		return nil
	}
	view, err := w.Store.CgroupView(*container)
	if err != nil {
		return err
	}
	for _, source := range view.Sources() { // runc creates the container's cgroup in that of the pod
		if _, err := os.Stat(filepath.Dir(source)); err != nil {
			return err
		}
	}
	var mounts []specs.Mount
	var imageVolumes []string
	for _, m := range spec.Mounts {
		switch {
		case isImageVolume(m, container.ID):
			imageVolumes = append(imageVolumes, m.Destination)
		case isCgroup(m):
			mounts = append(mounts, view.Mounts(nil)...)
		case m.Type != "tmpfs" || m.Destination != "/dev":
			mounts = append(mounts, m)
		}
	}
	if mounts, err = runc.PrepareRoot(specs.Root{Path: container.Root, Readonly: spec.Root.Readonly}, imageVolumes, mounts); err != nil {
		return err
	}
	spec.Mounts, spec.Linux.MaskedPaths = mounts, append(spec.Linux.MaskedPaths, runc.ClockSource)
	spec.Linux.RootfsPropagation = cmp.Or(spec.Linux.RootfsPropagation, "rprivate")
	if _, has := namespace(spec, specs.CgroupNamespace); !has {
		spec.Linux.Namespaces = append(spec.Linux.Namespaces, specs.LinuxNamespace{Type: specs.CgroupNamespace})
	}
	return nil
}

// disableMPTCP turns MPTCP off in a pod's network, unless the pod sets it. CRIU can't dump it, and Go programs listen with it.
func disableMPTCP(sandbox *shim.Container, spec *specs.Spec) {
	const name = "net.mptcp.enabled"
	if _, err := os.Stat("/proc/sys/net/mptcp/enabled"); err != nil || sandbox.NetNS == "" || spec.Linux.Sysctl[name] != "" {
		return
	}
	if _, users := namespace(spec, specs.UserNamespace); users { // such a pod can't move
		return
	}
	if spec.Linux.Sysctl == nil {
		spec.Linux.Sysctl = map[string]string{}
	}
	spec.Linux.Sysctl[name] = "0"
}
