package criu

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/checkpoint-restore/go-criu/v8/rpc"
	"golang.org/x/sys/unix"
)

const (
	dumpConfig = "dump.conf"         // what CRIU can't be told by a request
	lazySocket = "lazy-pages.socket" // where a restore asks for memory: criu/uffd.c, LAZY_PAGES_SOCK_NAME
)

// Options that CRIU has with our patches, in configs/criu.
const (
	// lazyExternal leaves lazy pages to others. Without it, all of them are spliced into pipes first, 0.1 ms a MiB.
	lazyExternal = "lazy-pages-external"
	// lazyUnlisted has those of large mappings not even be looked for, and stand in no image.
	lazyUnlisted = "lazy-pages-unlisted"
	// lazyLocked has locked memory be lazy too.
	lazyLocked = "lazy-locked"
	// forkedPages has what a process shares with its parent written once.
	forkedPages = "forked-pages"
	// shmemExternal leaves out shared memory, and shmemDir brings it.
	shmemExternal = "shmem-external"
	shmemDir      = "shmem-dir"
	// hugetlbExternal leaves it out also if it has huge pages.
	hugetlbExternal = "hugetlb-external"
	// sysvExternal leaves out System V segments from a size on.
	sysvExternal = "sysv-external"
	// skipRouteEvents drops what tells a program that the pod's routes have changed, which the move itself does.
	skipRouteEvents = "skip-route-events"
	// gateOption has CRIU do itself what the gate's script does, without starting it three times and more.
	gateOption = "gate"
	// vmflagsDir has it take the flags of mappings from files.
	vmflagsDir = "vmflags-dir"
)

// knows says which of its options that CRIU has. It refuses a request with one that it doesn't know.
func knows(ctx context.Context, program string) func(option string) bool {
	out, _ := probe(ctx, named(program), "--help")
	return func(option string) bool { return strings.Contains(out, "--"+option) }
}

// leaveOut has CRIU leave out of the images what a restore may bring in by other ways.
//
// Lazy is private anonymous memory, not huge, and locked only with LeaveLocked, but for the pages that stack pointers are in (criu/mem.c, is_stack
// and vma_entry_can_be_lazy). CRIU without our patch (stack-pages.patch) takes all of it for stacks once a stack pointer is at
// the beginning of a page: that dump is only slow.
//
// CRIU would then serve these pages itself, once all else is dumped, and let go of the pod when whoever fetches them hangs up
// (criu/cr-dump.c, cr_lazy_mem_dump). They are read from the frozen pod instead, so it is given a connection that has been hung
// up. It has to be the first file that CRIU inherits; the caller closes it. It is nil if all memory is dumped.
func leaveOut(ctx context.Context, opts *rpc.CriuOpts, o DumpOptions) (*os.File, error) {
	has := knows(ctx, o.Program)
	if o.LeaveShared && !has(shmemExternal) {
		return nil, fmt.Errorf("%s can't leave out shared memory, it lacks the patches in configs/criu; run `drover doctor`", named(o.Program))
	}
	config := "file-validation filesize\n" // files are verified by digests; else a restore reads each library for its build id
	if has(vmflagsDir) {
		config += vmflagsDir + " " + flagsDir + "\n"
	}
	for _, option := range []struct {
		name string
		on   bool
	}{
		{skipRouteEvents, has(skipRouteEvents)},
		{lazyExternal, o.Lazy && has(lazyExternal)},
		{lazyUnlisted, o.Lazy && has(lazyUnlisted)},
		{lazyLocked, o.LeaveLocked},
		{forkedPages, o.LeaveForked},
		{shmemExternal, o.LeaveShared},
		{hugetlbExternal, o.LeaveHuge},
		{fmt.Sprint(sysvExternal, " ", o.LeaveSegments), o.LeaveSegments > 0},
	} {
		if option.on {
			config += option.name + "\n"
		}
	}
	var unasked *os.File
	if o.Lazy || o.LeaveShared {
		fds, err := unix.Socketpair(unix.AF_LOCAL, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil, fmt.Errorf("leaving out memory: %w", err)
		}
		unix.Close(fds[1])
		unasked = os.NewFile(uintptr(fds[0]), "pages")
		// In the request a page server's descriptor doesn't count for a lazy dump (criu/cr-service.c, setup_opts_from_req).
		config += fmt.Sprintf("ps-socket %d\n", firstFile)
	}
	path := filepath.Join(o.Work, dumpConfig)
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		_ = unasked.Close() // also of nil
		return nil, err
	}
	opts.LazyPages, opts.ConfigFile = new(o.Lazy), new(path)
	return unasked, nil
}

// config is what CRIU is told of a restore by a file, since not all of it can be said to every runc. How the network is locked
// must not stand here: CRIU takes it from the images (the dump says that nothing is locked), and below 4.2.1 it crashes over that
// word in this file. runc places CRIU, and with it all that it makes, into the pod's cgroup.
func (r *Restore) config(has func(option string) bool) (string, error) {
	o := r.options
	config := "tcp-established\nfile-locks\nmanage-cgroups=ignore\n"
	if has(gateOption) {
		config += gateOption + " " + o.Work + "\n"
	} else {
		config += "action-script " + o.Gate + "\n"
	}
	if o.Lazy {
		config += "lazy-pages\n" // runc has an option for it, and then starts another CRIU to ask for what this kernel can
	}
	if o.Shared != "" {
		config += shmemDir + " " + o.Shared + "\n"
	}
	paths := o.Work + o.Gate + o.Shared
	for name, source := range o.Mounts {
		config += fmt.Sprintf("external mnt[%s]:%s\n", name, source)
		paths += name + source
	}
	if strings.ContainsAny(paths, " \t\"'\\\n") {
		return "", fmt.Errorf("CRIU's configuration can't hold the path %q", paths)
	}
	return config, nil
}
