package preflight

import (
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// container is a Container together with its processes.
type container struct {
	Container
	level      int               // depth of its PID namespace: its index in NSpid
	namespaces map[string]string // of its init process, by kind
	mounts     map[uint64]mount
	processes  []*process // the init process and its descendants, parents first, in CRIU's order
	pipes      map[uint64]bool
	attached   *process        // a process that has System V shared memory attached
	checked    map[mapped]bool // mapped files that were already checked
}

// process is one process of a container.
type process struct {
	container  *container
	pid        int // in the host's PID namespace
	nsPID      int // in the container's PID namespace
	name       string
	status     status
	parent     *process // nil for the init process
	ownMountNS bool     // it has its own mount namespace

	files map[string][]int // its descriptors of regular files, by path
}

// openContainer finds a container's processes. It refuses those that don't descend from the init process: CRIU would not dump
// them (criu/seize.c, collect_children), so they would be lost.
func (sc *scanner) openContainer(c Container) (*container, error) {
	first, err := readStatus(c.Init)
	if err != nil {
		return nil, fmt.Errorf("its init process, %d: %w", c.Init, err)
	}
	opened := &container{Container: c, level: len(first.pids("NSpid")) - 1, pipes: map[uint64]bool{}, checked: map[mapped]bool{}}
	if strings.HasPrefix(first["State"], "Z") && first.number("Threads") > 1 { // /proc shows nothing more once the main thread has exited
		p, err := opened.read(c.Init)
		if err == nil {
			opened.processes = append(opened.processes, p)
		}
		return opened, err
	}
	if opened.namespaces, err = namespaces(c.Init, c.Init); err != nil {
		return nil, err
	}
	if opened.mounts, err = readMounts(c.Init); err != nil {
		return nil, err
	}
	children := map[int][]*process{}
	var all []*process
	for _, dir := range c.Cgroups {
		pids, err := cgroup.AllProcesses(dir)
		if err != nil {
			return nil, err
		}
		for _, pid := range pids {
			p, err := opened.read(pid)
			if isGone(err) || err == nil && slices.ContainsFunc(all, func(q *process) bool { return q.pid == pid }) {
				continue
			}
			if err != nil {
				return nil, err
			}
			all = append(all, p)
			children[p.status.number("PPid")] = append(children[p.status.number("PPid")], p)
		}
	}
	i := slices.IndexFunc(all, func(p *process) bool { return p.pid == c.Init })
	if i < 0 {
		return nil, fmt.Errorf("its init process, %d, is in none of its cgroups", c.Init)
	}
	opened.addTree(all[i], children)
	for _, p := range all {
		sc.report.Threads += int(p.status.number("Threads"))
		if !slices.Contains(opened.processes, p) {
			sc.refuseOutsider(p)
		}
	}
	sc.report.Processes += len(all)
	return opened, nil
}

// refuseOutsider refuses a process that exec has started. It may be a probe of the kubelet on a busy host, so a move waits for it.
// A standby tries again soon anyway.
func (sc *scanner) refuseOutsider(p *process) {
	refuse := sc.refuseIfStuck
	if sc.warnAtOnce {
		refuse = sc.refuseIfSame
	}
	refuse(p, "", "stop it, or wait until it exits",
		"it was started in the container from outside, for example by exec: it does not descend from the container's init process, and would be lost")
}

// read reads a process's status.
func (c *container) read(pid int) (*process, error) {
	s, err := readStatus(pid)
	if err != nil {
		return nil, err
	}
	p := &process{container: c, pid: pid, nsPID: pid, name: s["Name"], status: s, files: map[string][]int{}}
	if ids := s.pids("NSpid"); len(ids) > c.level {
		p.nsPID = ids[c.level]
	}
	return p, nil
}

// addTree appends a process and its descendants, parents first.
func (c *container) addTree(p *process, children map[int][]*process) {
	c.processes = append(c.processes, p)
	for _, child := range children[p.pid] {
		child.parent = p
		c.addTree(child, children)
	}
}

// has reports whether a process is in the container's tree. It follows the parents, because a zombie is in no cgroup.
func (c *container) has(pid int) bool {
	for range len(c.processes) + 1 {
		if slices.ContainsFunc(c.processes, func(p *process) bool { return p.pid == pid }) {
			return true
		}
		s, err := readStatus(pid)
		if err != nil {
			return false
		}
		pid = s.number("PPid")
	}
	return false
}

// namespaceKinds returns the names in /proc/PID/ns.
func namespaceKinds() []string {
	return []string{"cgroup", "ipc", "mnt", "net", "pid", "pid_for_children", "time", "time_for_children", "user", "uts"}
}

// namespaces reads a thread's namespaces. It skips the kinds that the kernel lacks.
func namespaces(pid, tid int, kinds ...string) (map[string]string, error) {
	if len(kinds) == 0 {
		kinds = namespaceKinds()
	}
	all := map[string]string{}
	for _, kind := range kinds {
		link, err := readLink(fmt.Sprintf("/proc/%d/task/%d/ns/%s", pid, tid, kind))
		if isGone(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		all[kind] = link
	}
	return all, nil
}
