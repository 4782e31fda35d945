package pod

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// OOM score adjustments by quality of service, as in the kubelet (pkg/kubelet/qos/policy.go in kubernetes/kubernetes).
const (
	guaranteedScore   = -899 // the kubelet's is -997, but a pod must be killed before the agent, which has -900
	minBurstableScore = 3
	bestEffortScore   = 1000
)

// oomScore returns a container's oom_score_adj on a host with that many bytes of memory.
func (m *Manifest) oomScore(c *corev1.Container, hostMemory int64) int {
	guaranteed, bestEffort := true, true
	for _, one := range slices.Concat(m.pod.Spec.InitContainers, m.pod.Spec.Containers) {
		cpu, memory := requests(&one)
		cpuLimit, memoryLimit := one.Resources.Limits.Cpu().MilliValue(), one.Resources.Limits.Memory().Value()
		guaranteed = guaranteed && cpuLimit > 0 && memoryLimit > 0 && cpu == cpuLimit && memory == memoryLimit
		bestEffort = bestEffort && max(cpu, memory, cpuLimit, memoryLimit) == 0
	}
	switch {
	case guaranteed:
		return guaranteedScore
	case bestEffort:
		return bestEffortScore
	}
	_, memory := requests(c)
	requested := int(1000 * min(memory, hostMemory) / hostMemory)
	return min(max(1000-requested, minBurstableScore), bestEffortScore-1)
}

// oomScore returns a container's oom_score_adj on this host.
func (s Spec) oomScore(container string) int {
	var host unix.Sysinfo_t
	_ = unix.Sysinfo(&host) // fails only for a bad pointer
	return s.Manifest.oomScore(s.Manifest.container(container), int64(host.Totalram)*int64(host.Unit))
}

func oomScoreFile(pid int) string { return fmt.Sprintf("/proc/%d/oom_score_adj", pid) }

// setOOMScore sets a process's oom_score_adj, if it may. Lowering it can need CAP_SYS_RESOURCE, which an agent in a
// container often lacks.
func setOOMScore(pid, score int) error {
	err := os.WriteFile(oomScoreFile(pid), []byte(strconv.Itoa(score)), 0)
	if err == nil || errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return nil
	}
	return fmt.Errorf("setting the OOM score adjustment: %w", err)
}

// resetOOMScores completes the restore of oom_score_adj. CRIU restores every value but 0, so those processes have
// inherited the agent's. usual is the score that their container starts with.
func resetOOMScores(pids []int, usual int) error {
	own, err := readNumber(oomScoreFile(os.Getpid()))
	if err != nil || own == 0 || own == usual {
		return err
	}
	for _, pid := range pids {
		if score, err := readNumber(oomScoreFile(pid)); err != nil || score != own {
			continue
		}
		if err := setOOMScore(pid, 0); err != nil {
			return err
		}
	}
	return nil
}

// oomKilled reports whether the kernel killed a process in the container's latest run for lack of memory. conmon notes
// that in a file, which outlasts the cgroup; but it misses a shortage of the whole host, and a kill just after the start.
func (r *Runtime) oomKilled(uid, container string) bool {
	return r.container(uid, container).oomKilled(cgroup.At(r.cgroups.container(uid, container)).Dir("memory"), r.podMemory(uid))
}

func (r *Runtime) podMemory(uid string) string { return cgroup.At(r.cgroups.pod(uid)).Dir("memory") }

// oomKilled takes the memory cgroups of the container and of its pod. systemd removes the first as soon as it is empty, but
// with cgroup v2 the second has counted the kill too.
func (p containerPaths) oomKilled(own, pod string) bool {
	if exists(p.oom()) {
		return true
	}
	if kills, ok := oomKills(own); ok {
		return kills > 0
	}
	kills, _ := oomKills(pod)
	earlier, _ := readNumber(p.earlierOOMKills())
	code, _ := readNumber(p.exit)
	return kills > earlier && code == 128+int(unix.SIGKILL)
}

// settleOOM comes before each start and each SIGKILL of ours, so that neither is blamed on the pod's earlier OOM kills. It
// ignores errors: a full disk must not prevent a removal.
func (r *Runtime) settleOOM(uid, container string) {
	p := r.container(uid, container)
	if r.oomKilled(uid, container) {
		_ = setMarker(p.oom(), true)
	}
	if kills, _ := oomKills(r.podMemory(uid)); kills > 0 {
		_ = writeJSON(p.earlierOOMKills(), kills)
	}
}

// oomKills reads a memory cgroup's counter.
func oomKills(dir string) (kills int, ok bool) {
	for _, file := range []string{"/memory.events", "/memory.oom_control"} { // cgroup v2 and v1
		counters, _ := os.ReadFile(dir + file)
		if _, rest, found := strings.Cut(string(counters), "\noom_kill "); found {
			_, err := fmt.Sscan(rest, &kills)
			return kills, err == nil
		}
	}
	return 0, false
}

// earlierOOMKills holds the pod's counter as of the last settleOOM.
func (p containerPaths) earlierOOMKills() string { return filepath.Join(p.run, "oom-kills") }

// setMarker creates or removes an empty file.
func setMarker(path string, set bool) error {
	if set {
		return os.WriteFile(path, nil, 0o600)
	}
	return os.RemoveAll(path)
}
