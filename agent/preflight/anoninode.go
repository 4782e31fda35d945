package preflight

import (
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

const (
	reasonIOURing = "it uses io_uring"
	fixIOURing    = "disable it in the program (MariaDB: innodb_use_native_aio=0), or deny it with a seccompProfile (RuntimeDefault does, except with containerd 1.x)"
)

// unsupportedAnonInodes explains the anonymous inodes that CRIU can't dump. name is a prefix of the kernel's name.
var unsupportedAnonInodes = []struct{ name, reason, fix string }{
	{"io_uring", reasonIOURing, fixIOURing},
	{"userfaultfd", "it handles page faults with userfaultfd", "disable userfaultfd in the program"},
	{"perf_event", "it counts performance events", "stop the profiler"},
	{"bpf", "it has BPF programs or maps open", "run it without BPF"},
	{"btf", "it has BPF programs or maps open", "run it without BPF"},
	{"seccomp notify", "it supervises the system calls of other processes (seccomp user notification)", "run it without that supervisor"},
	{"landlock-ruleset", "it has a Landlock ruleset open", "close the ruleset after enforcing it"},
	{"kvm", "it runs a virtual machine", "run it without the device /dev/kvm"},
	{"fscontext", "it is about to mount a file system", "wait until the mount is complete, or close the fscontext descriptor"},
	{"vfio", "it controls a host device", "run it without the device"},
	{"iommufd", "it controls a host device", "run it without the device"},
	{"sync_file", "it uses a GPU", "run it without the GPU"},
	{"dmabuf", "it uses a GPU", "run it without the GPU"},
}

// checkAnonymous checks a descriptor of an anonymous inode.
func (sc *scanner) checkAnonymous(p *process, d descriptor, name string) error {
	switch name {
	case "eventpoll":
		return sc.checkPoll(p, d)
	case "eventfd":
		return sc.checkEventfd(p, d)
	case "timerfd":
		return sc.checkTimer(p, d)
	case "inotify":
		return sc.checkInotify(p, d)
	case "fanotify":
		return sc.checkFanotify(p, d)
	case "pidfd": // before Linux 6.9
		return sc.checkPidfd(p, d)
	case "signalfd":
		return nil
	}
	for _, u := range unsupportedAnonInodes {
		if strings.HasPrefix(name, u.name) {
			sc.refuse(p, u.fix, "%s", u.reason)
			return nil
		}
	}
	sc.refuse(p, "close the descriptor", "it has a descriptor of type %q, which CRIU does not support", name)
	return nil
}

// checkEventfd finds a semaphore, which Linux shows since 6.5, or a count of more than 32 bits.
func (sc *scanner) checkEventfd(p *process, d descriptor) error {
	info, err := p.fdinfo(d.fd)
	if field(info, "eventfd-semaphore") == "1" || len(field(info, "eventfd-count")) > len("ffffffff") {
		sc.relies(p, preserve.EventDescriptors)
	}
	return err
}

// checkPidfd checks that a pidfd refers to a process in the container (criu/pidfd.c, dump_one_pidfd).
func (sc *scanner) checkPidfd(p *process, d descriptor) error {
	info, err := p.fdinfo(d.fd)
	if err != nil {
		return err
	}
	const pidfdThread = unix.O_EXCL // PIDFD_THREAD in linux/pidfd.h
	if flags(info)&pidfdThread != 0 {
		sc.refuse(p, "use pidfds of processes instead of threads", "it has a descriptor of a thread (PIDFD_THREAD)")
	}
	pid, err := strconv.Atoi(field(info, "Pid"))
	if err != nil || pid == -1 { // the process has exited
		return nil
	}
	if p.container.has(pid) {
		return nil
	}
	sc.refuseIfPersistent(p, "close the descriptor", "it has a descriptor of a process outside of its container: %s", sc.nameOf(pid))
	return nil
}

// checkTimer checks a timerfd's clock (criu/include/timerfd.h, verify_timerfd).
func (sc *scanner) checkTimer(p *process, d descriptor) error {
	info, err := p.fdinfo(d.fd)
	if err != nil {
		return err
	}
	if set, _ := strconv.ParseInt(field(info, "settime flags"), 8, 64); set&unix.TFD_TIMER_CANCEL_ON_SET != 0 {
		sc.relies(p, preserve.Timers)
	}
	clock, err := strconv.Atoi(field(info, "clockid"))
	if err == nil && clock != unix.CLOCK_REALTIME && clock != unix.CLOCK_MONOTONIC && clock != unix.CLOCK_BOOTTIME {
		sc.refuse(p, "use timers that don't wake the host", "it has a timer on an alarm clock")
	}
	return nil
}
