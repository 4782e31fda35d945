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
	dumpConfig = "dump.conf"         // options that an RPC request can't carry
	lazySocket = "lazy-pages.socket" // where a restore requests memory (LAZY_PAGES_SOCK_NAME in criu/uffd.c)
)

// Options that our patches in configs/criu add to CRIU.
const (
	// lazyExternal leaves lazy pages to another process. Without it CRIU first splices all of them into pipes, at 0.1
	// ms per MiB.
	lazyExternal = "lazy-pages-external"
	// lazyUnlisted skips the search for the lazy pages of large mappings, and lists them in no image.
	lazyUnlisted = "lazy-pages-unlisted"
	// lazyLocked makes locked memory lazy too.
	lazyLocked = "lazy-locked"
	// forkedPages writes the pages that a process shares with its parent only once.
	forkedPages = "forked-pages"
	// shmemExternal leaves shared memory out of a dump, and shmemDir supplies it to a restore.
	shmemExternal = "shmem-external"
	shmemDir      = "shmem-dir"
	// hugetlbExternal also leaves out shared memory with huge pages.
	hugetlbExternal = "hugetlb-external"
	// sysvExternal leaves out System V segments from a given size on.
	sysvExternal = "sysv-external"
	// skipRouteEvents drops pending notifications of route changes, which the move itself causes.
	skipRouteEvents = "skip-route-events"
	// gateOption builds the gate into CRIU, which saves starting its script three or more times.
	gateOption = "gate"
	// vmflagsDir makes CRIU read the flags of mappings from files.
	vmflagsDir = "vmflags-dir"
)

// options is the help text of a CRIU. CRIU refuses a request with an option that is not in it.
type options string

func supportedOptions(ctx context.Context, program string) options {
	out, _ := probe(ctx, programOrDefault(program), "--help") // a CRIU that fails has no option
	return options(out)
}

func (o options) has(option string) bool { return strings.Contains(string(o), "--"+option) }

// leaveOut makes CRIU omit from the images what a restore can get in other ways.
//
// Lazy memory is private, anonymous, not huge, and locked only with LeaveLocked. The pages that stack pointers point
// into are never lazy (is_stack and vma_entry_can_be_lazy in criu/mem.c). Without our stack-pages.patch, CRIU treats
// all memory as stack once a stack pointer is at the start of a page; such a dump is correct, but slow.
//
// After the rest of the dump, CRIU would serve the lazy pages itself, and detach from the pod when its client
// disconnects (cr_lazy_mem_dump in criu/cr-dump.c). The agent reads them from the frozen pod instead, so CRIU is given
// a connection that is already closed. leaveOut returns that connection, or nil if all memory is dumped. It must be the
// first file that CRIU inherits, and the caller closes it.
func leaveOut(ctx context.Context, opts *rpc.CriuOpts, o DumpOptions) (*os.File, error) {
	has := supportedOptions(ctx, o.Program).has
	if o.LeaveShared && !has(shmemExternal) {
		return nil, fmt.Errorf("%s can't leave out shared memory, it lacks the patches in configs/criu; run `drover doctor`", programOrDefault(o.Program))
	}
	config := "file-validation filesize\n" // digests verify the files; by default a restore reads each library's build ID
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
	var closedConn *os.File
	if o.Lazy || o.LeaveShared {
		fds, err := unix.Socketpair(unix.AF_LOCAL, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil, fmt.Errorf("leaving out memory: %w", err)
		}
		unix.Close(fds[1])
		closedConn = os.NewFile(uintptr(fds[0]), "pages")
		// A lazy dump ignores the page server descriptor in a request (setup_opts_from_req in criu/cr-service.c).
		config += fmt.Sprintf("ps-socket %d\n", firstFile)
	}
	path := filepath.Join(o.Work, dumpConfig)
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		_ = closedConn.Close() // also safe on nil
		return nil, err
	}
	opts.LazyPages, opts.ConfigFile = new(o.Lazy), new(path)
	return closedConn, nil
}

// config returns CRIU's configuration file for a restore, since not every runc can pass all options. It must not set
// the network lock method: CRIU takes that from the images (the dump says that nothing is locked), and before 4.2.1 it
// crashes on that option in this file. runc puts CRIU, and so everything that it creates, into the pod's cgroup.
func (r *Restore) config(has func(option string) bool) (string, error) {
	o := r.options
	config := "tcp-established\nfile-locks\nmanage-cgroups=ignore\n"
	if has(gateOption) {
		config += gateOption + " " + o.Work + "\n"
	} else {
		config += "action-script " + o.Gate + "\n"
	}
	if o.Lazy {
		config += "lazy-pages\n" // not runc's option, which starts another CRIU to probe the kernel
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
