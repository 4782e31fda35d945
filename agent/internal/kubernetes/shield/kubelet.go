package shield

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// port is a port of a pod to which the kubelet connects.
type port struct {
	Number uint16 `json:"number"`
	TLS    bool   `json:"tls,omitempty"`
}

// probedPorts returns the ports of a pod's network probes and hooks. Those with TLS come first, because a TCP probe of the same port
// succeeds with either answer.
func probedPorts(pod *corev1.Pod) []port {
	var secure, plain []port
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		add := func(p intstr.IntOrString, scheme corev1.URIScheme) {
			number := p.IntValue()
			if i := slices.IndexFunc(c.Ports, func(cp corev1.ContainerPort) bool { return p.Type == intstr.String && cp.Name == p.StrVal }); i >= 0 {
				number = int(c.Ports[i].ContainerPort)
			}
			if scheme == corev1.URISchemeHTTPS {
				secure = append(secure, port{uint16(number), true})
			} else {
				plain = append(plain, port{uint16(number), false})
			}
		}
		for _, h := range handlers(c) {
			switch {
			case h.HTTPGet != nil:
				add(h.HTTPGet.Port, h.HTTPGet.Scheme)
			case h.TCPSocket != nil:
				add(h.TCPSocket.Port, "")
			case h.GRPC != nil:
				add(intstr.FromInt32(h.GRPC.Port), "")
			}
		}
	}
	return slices.Compact(append(secure, plain...))
}

// handlers returns a container's probes, and its hooks in the same form.
func handlers(c corev1.Container) (all []corev1.ProbeHandler) {
	for _, p := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if p != nil {
			all = append(all, p.ProbeHandler)
		}
	}
	if c.Lifecycle != nil {
		for _, h := range []*corev1.LifecycleHandler{c.Lifecycle.PostStart, c.Lifecycle.PreStop} {
			if h != nil {
				all = append(all, corev1.ProbeHandler{HTTPGet: h.HTTPGet})
			}
		}
	}
	return all
}

// kubeletNames are the names of the processes that are, or contain, a kubelet.
func kubeletNames() []string {
	return []string{"kubelet", "k3s", "k3s-server", "k3s-agent", "kubelite"}
}

// KubeletCgroup returns the cgroup v2 of the kubelet, as a path from the root of the hierarchy.
func KubeletCgroup() (string, error) {
	processes, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return "", err
	}
	for _, dir := range processes {
		name, _ := os.ReadFile(dir + "/comm") // the process may have ended
		if !slices.Contains(kubeletNames(), strings.TrimSpace(string(name))) || !sameNamespace(dir, "net") || !sameNamespace(dir, "pid") {
			continue
		}
		path, own := cgroupOf(dir), cgroupOf("/proc/self")
		if strings.HasPrefix(path, "/kubepods") { // a pod may give its process any name
			continue
		}
		if path == "" || path == "/" || strings.HasPrefix(own+"/", path+"/") {
			return "", errors.New("the kubelet has no cgroup v2 of its own")
		}
		return path, nil
	}
	return "", errors.New("no kubelet is running")
}

func sameNamespace(process, kind string) bool {
	theirs, err := os.Readlink(process + "/ns/" + kind)
	ours, _ := os.Readlink("/proc/thread-self/ns/" + kind)
	return err == nil && theirs == ours
}

// cgroupOf returns the cgroup v2 of a process, or "".
func cgroupOf(process string) string {
	all, _ := os.ReadFile(process + "/cgroup")
	for line := range strings.Lines(string(all)) {
		if path, ok := strings.CutPrefix(line, "0::"); ok {
			return strings.TrimSpace(path)
		}
	}
	return ""
}

// cgroupDir returns the directory of a cgroup v2, also on a host that mounts the hierarchy beside those of cgroup v1.
func cgroupDir(path string) string {
	if cgroup.Unified(cgroup.Root) {
		return filepath.Join(cgroup.Root, path)
	}
	return filepath.Join(cgroup.Root, "unified", path)
}

// cgroupID returns the number by which nftables knows a cgroup. It changes when systemd restarts a service.
func cgroupID(path string) (uint64, error) {
	var stat unix.Stat_t
	if err := unix.Stat(cgroupDir(path), &stat); err != nil {
		return 0, fmt.Errorf("reading the kubelet's cgroup %s: %w", cgroupDir(path), err)
	}
	return stat.Ino, nil
}
