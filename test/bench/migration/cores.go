package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// apart gives the source's host processors of its own, half of what there are, and the others to all that stands elsewhere in the
// world: the other hosts, the network, the clients. Otherwise a pod would be slowed by what it costs another host to receive it.
// together undoes that. With a single processor it does nothing.
func (b *bench) apart(ctx context.Context) (together func() error, err error) {
	var all, here, elsewhere unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return nil, fmt.Errorf("looking for processors: %w", err)
	}
	if all.Count() < 2 {
		return func() error { return nil }, nil
	}
	for cpu, left := 0, all.Count()/2; cpu < len(all)*64; cpu++ {
		switch {
		case !all.IsSet(cpu):
		case left > 0:
			left--
			here.Set(cpu)
		default:
			elsewhere.Set(cpu)
		}
	}
	network := b.lab.Status(ctx).RouterPID
	together = func() error { return b.assign(network, &all, &all) }
	if err := b.assign(network, &here, &elsewhere); err != nil {
		return nil, errors.Join(err, together())
	}
	return together, nil
}

// assign lets the threads of the source's host run on some processors, and those of everything else in this benchmark on others:
// network is the process that carries the packets.
func (b *bench) assign(network int, here, elsewhere *unix.CPUSet) error {
	const attempts = 10 // a thread that is begun meanwhile may still have the processors of the one that began it
	for range attempts {
		changed := false
		processes, err := procfs.AllProcs()
		if err != nil {
			return err
		}
		for _, p := range processes {
			want := elsewhere
			switch site, ours := b.siteOf(p); {
			case !ours && p.PID != network:
				continue
			case site == source:
				want = here
			}
			moved, err := assignProcess(p.PID, want)
			if err != nil {
				return err
			}
			changed = changed || moved
		}
		if !changed {
			break
		}
	}
	return nil
}

// siteOf tells whether a process belongs to this benchmark, and to which site of its lab.
func (b *bench) siteOf(p procfs.Proc) (site string, ours bool) {
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p.PID))
	if err != nil {
		return "", false // it has ended
	}
	if _, below, ok := strings.Cut(string(groups), b.lab.Cgroup()+"/"); ok {
		site, _, _ = strings.Cut(below, "/")
		return strings.TrimSpace(site), true
	}
	stat, err := p.Stat()
	return "", err == nil && (stat.PPID == os.Getpid() || p.PID == os.Getpid())
}

// assignProcess lets all threads of a process run there, and tells whether one did not yet.
func assignProcess(pid int, on *unix.CPUSet) (moved bool, err error) {
	threads, err := procfs.AllThreads(pid)
	if err != nil {
		return false, nil // it has ended
	}
	for _, t := range threads {
		id := t.PID
		var now unix.CPUSet
		if unix.SchedGetaffinity(id, &now) != nil || now == *on {
			continue
		}
		if err := unix.SchedSetaffinity(id, on); err != nil && !errors.Is(err, unix.ESRCH) {
			return moved, fmt.Errorf("giving thread %d processors: %w", id, err)
		}
		moved = true
	}
	return moved, nil
}
