package kubelet

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// CheckMove returns what keeps a tracked pod from leaving this node, and what a move doesn't keep. It also notes the claims that the
// move would copy, so that preflight measures them.
func (d *Driver) CheckMove(m kube.Move) kube.Findings {
	f := checkSpec(m)
	err := d.change(m.UID, func(l *local) error {
		if l.Guarded() { // another move relies on the record
			return nil
		}
		if err := l.update(m); err != nil {
			return err
		}
		f.Add(l.check(m.Pod))
		return nil
	})
	if err != nil {
		f.Refuse(err.Error(), "check the pod with kubectl describe")
	}
	return f
}

// checkSpec checks the fields of a pod that concern its processes and mounts.
func checkSpec(m kube.Move) (f kube.Findings) {
	spec := m.Pod.Spec
	for _, field := range []struct {
		name string
		set  bool
	}{
		{"hostNetwork: true", spec.HostNetwork}, {"hostPID: true", spec.HostPID}, {"hostIPC: true", spec.HostIPC},
		{"shareProcessNamespace: true", spec.ShareProcessNamespace != nil && *spec.ShareProcessNamespace},
		{"hostUsers: false", spec.HostUsers != nil && !*spec.HostUsers},
		{"the sysctl kernel.shm_rmid_forced", spec.SecurityContext != nil && slices.ContainsFunc(spec.SecurityContext.Sysctls, func(s corev1.Sysctl) bool {
			return strings.ReplaceAll(s.Name, "/", ".") == "kernel.shm_rmid_forced" && s.Value != "0"
		})},
	} {
		if field.set {
			f.Refuse("the pod has "+field.name, "create it without that")
		}
	}
	copied := map[string]bool{}
	for _, v := range spec.Volumes {
		_, claim := copiedClaim(m, v.Name)
		switch copied[v.Name] = claim || v.EmptyDir != nil; {
		case v.EmptyDir == nil || v.EmptyDir.Medium == corev1.StorageMediumMemory:
		case v.EmptyDir.Medium != corev1.StorageMediumDefault:
			f.Refuse(fmt.Sprintf("volume %s has the medium %s", v.Name, v.EmptyDir.Medium), "use an emptyDir on disk or in memory")
		case v.EmptyDir.SizeLimit != nil:
			f.Warnings = append(f.Warnings, fmt.Sprintf("after the move the kubelet doesn't enforce the sizeLimit of volume %s", v.Name))
		}
	}
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		f.Add(checkContainer(c, copied))
	}
	f.Add(checkAnnotations(m.Pod.Annotations))
	if m.Pod.Annotations[preserve.RestartAnnotation] == "true" && !m.RestartsKilled() {
		f.Refuse("the pod has "+preserve.RestartAnnotation+", but its restartPolicy would not restart every container", "remove the annotation")
	}
	return f
}

func checkContainer(c corev1.Container, copied map[string]bool) (f kube.Findings) {
	if c.TTY {
		f.Refuse(fmt.Sprintf("container %s has tty: true", c.Name), "create the pod without that")
	}
	if _, limited := c.Resources.Limits[corev1.ResourceEphemeralStorage]; limited {
		f.Warnings = append(f.Warnings, fmt.Sprintf("after the move the ephemeral-storage limit of container %s covers only its logs", c.Name))
	}
	for _, mount := range c.VolumeMounts {
		if mount.SubPathExpr != "" && copied[mount.Name] {
			f.Refuse(fmt.Sprintf("container %s mounts volume %s with subPathExpr, which may name another directory on the target", c.Name, mount.Name), "use subPath")
		}
		if mount.MountPropagation != nil && *mount.MountPropagation != corev1.MountPropagationNone {
			f.Refuse(fmt.Sprintf("container %s mounts volume %s with mountPropagation: %s", c.Name, mount.Name, *mount.MountPropagation), "create the pod without that")
		}
	}
	return f
}

func checkAnnotations(all map[string]string) (f kube.Findings) {
	for _, a := range []struct {
		key    string
		values []string
	}{
		{modeKey, []string{"stop-copy", "pre-copy", "post-copy", "hybrid"}},
		{divergenceKey, []string{"throttle", "freeze", "hybrid", "fail"}},
		{handoverKey, []string{"auto", "early", "committed"}},
		{fileIdentityKey, []string{"keep", "off"}},
		{preserve.RestartAnnotation, []string{"true", "false"}},
	} {
		if value, set := all[a.key]; set && !slices.Contains(a.values, value) {
			f.Refuse(fmt.Sprintf("the annotation %s is %.40q", a.key, value), "set it to one of "+strings.Join(a.values, ", "))
		}
	}
	if value, set := all[budgetKey]; set {
		if budget, err := time.ParseDuration(value); err != nil || budget <= 0 || budget > time.Hour {
			f.Refuse(fmt.Sprintf("the annotation %s is %.40q", budgetKey, value), "set it to a duration of at most an hour, such as 100ms")
		}
	}
	return f
}

// check checks the containers as the wrapper has recorded them.
func (l local) check(pod *corev1.Pod) (f kube.Findings) {
	var latest time.Time
	for _, c := range l.containers {
		if c.Created.After(latest) {
			latest = c.Created
		}
	}
	for _, m := range l.Members {
		c := l.containers[m.Name]
		_, alive := c.State()
		switch {
		case c.Unmovable != "":
			f.Refuse(fmt.Sprintf("container %s can't move: %s", m.Name, c.Unmovable), "see the limits of Kubernetes pods in drover's documentation")
		case m.Once && alive:
			f.Refuse(fmt.Sprintf("init container %s is still running", m.Name), "wait until the pod has started")
		case m.Once:
		case !alive:
			f.Refuse(fmt.Sprintf("container %s is not running", m.Name), "wait until it runs")
		default:
			f.Warnings = append(f.Warnings, changedFiles(c, latest)...)
		}
	}
	for _, e := range pod.Spec.EphemeralContainers {
		if _, alive := l.containers[e.Name].State(); alive {
			f.Refuse(fmt.Sprintf("ephemeral container %s is running", e.Name), "end it first")
		}
	}
	return f
}

// changedFiles warns of what a container has written to the files that each node provides by itself. The kubelet writes them before it
// starts a container, which it last did at started.
func changedFiles(c shim.Container, started time.Time) (warnings []string) {
	for _, file := range []string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf"} {
		source := c.Binds[file]
		if info, err := os.Stat(source); err == nil && info.ModTime().After(started) && !strings.Contains(source, "/volume-subpaths/") {
			warnings = append(warnings, fmt.Sprintf("the pod has changed %s of container %s, and gets the target's version", file, c.Name))
		}
	}
	return warnings
}
