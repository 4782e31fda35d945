package kubelet

import (
	"fmt"
	"os"
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
)

// The annotations with which a pod sets its own preferences for a move, as on plain hosts.
const (
	modeKey         = "drover.dev/migration-mode"
	divergenceKey   = "drover.dev/on-divergence"
	budgetKey       = "drover.dev/downtime-budget"
	handoverKey     = "move.drover.dev/handover"
	fileIdentityKey = "storage.drover.dev/file-identity"
)

// describe records a pod's containers and volumes. It keeps the volumes that the pod has brought.
func describe(c *shim.Copy, pod *corev1.Pod) error {
	var members []shim.Member
	var all []shim.Volume
	var names []string
	for i, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		sidecar := container.RestartPolicy != nil && *container.RestartPolicy == corev1.ContainerRestartPolicyAlways
		m := shim.Member{
			Name: container.Name, Once: i < len(pod.Spec.InitContainers) && !sidecar, Commands: commands(container),
		}
		for _, mount := range container.VolumeMounts {
			m.Mounts = append(m.Mounts, shim.Mount{Volume: mount.Name, Destination: path.Join("/", mount.MountPath), SubPath: mount.SubPath})
		}
		members, names = append(members, m), append(names, m.Name)
	}
	for _, v := range pod.Spec.Volumes {
		volume := c.Volume(v.Name)
		if !volume.Received {
			volume = classify(v)
		}
		all, names = append(all, volume), append(names, v.Name)
	}
	c.Members, c.Volumes = members, all
	return shim.CheckNames(names...)
}

func classify(v corev1.Volume) shim.Volume {
	switch {
	case v.EmptyDir != nil && v.EmptyDir.Medium == corev1.StorageMediumMemory:
		return shim.Volume{Name: v.Name, Kind: shim.Memory, Plugin: "empty-dir"}
	case v.EmptyDir != nil:
		return shim.Volume{Name: v.Name, Kind: shim.Disk, Plugin: "empty-dir"}
	case v.ConfigMap != nil:
		return shim.Volume{Name: v.Name, Kind: shim.Projected, Plugin: "configmap"}
	case v.Secret != nil:
		return shim.Volume{Name: v.Name, Kind: shim.Projected, Plugin: "secret"}
	case v.DownwardAPI != nil:
		return shim.Volume{Name: v.Name, Kind: shim.Projected, Plugin: "downward-api"}
	case v.Projected != nil:
		return shim.Volume{Name: v.Name, Kind: shim.Projected, Plugin: "projected"}
	}
	return shim.Volume{Name: v.Name}
}

// commands returns what the kubelet runs in a container for its probes and hooks.
func commands(c corev1.Container) (all [][]string) {
	for _, p := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if p != nil && p.Exec != nil {
			all = append(all, p.Exec.Command)
		}
	}
	if c.Lifecycle == nil {
		return all
	}
	for _, h := range []*corev1.LifecycleHandler{c.Lifecycle.PostStart, c.Lifecycle.PreStop} {
		if h != nil && h.Exec != nil {
			all = append(all, h.Exec.Command)
		}
	}
	return all
}

// copiedClaim returns the name of a volume's claim, if a move copies that.
func copiedClaim(m kube.Move, volume string) (string, bool) {
	if i := slices.IndexFunc(m.Claims, func(c kube.Claim) bool { return c.Volume == volume && c.Copied }); i >= 0 {
		return m.Claims[i].Name, true
	}
	return "", false
}

// update describes the pod again for a move away from here, and finds the claims that this copies.
func (l *local) update(m kube.Move) error {
	if err := describe(&l.Copy, m.Pod); err != nil {
		return err
	}
	for i, v := range l.Volumes {
		claim, copied := copiedClaim(m, v.Name)
		if !copied || v.Received {
			continue
		}
		dir, found := l.locate(v.Name)
		if !found {
			return fmt.Errorf("no container mounts the claim %s, so its files can't be found", claim)
		}
		l.Volumes[i].Kind, l.Volumes[i].Dir = shim.Claim, dir
	}
	return nil
}

// locate returns the directory from which containers mount a volume.
func (l local) locate(volume string) (string, bool) {
	for _, member := range l.Members {
		for _, m := range member.Mounts {
			dir := l.containers[member.Name].Binds[m.Destination]
			if m.Volume != volume || dir == "" {
				continue
			}
			if m.SubPath != "" {
				dir = runc.VolumeOfSubPath(dir, m.SubPath)
			}
			if info, err := os.Stat(dir); err == nil && info.IsDir() {
				return dir, true
			}
		}
	}
	return "", false
}
