package criu

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/checkpoint-restore/go-criu/v8/rpc"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/kernelstate"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/internal/bounded"
)

const (
	dumpLog    = "dump.log"
	dumpMarker = "dump.json"
	// externalNet is runc's name for a network namespace that it did not create (criuNsToKey in libcontainer).
	externalNet = "extRootNetNS"
)

// FirstImage is the one file of a checkpoint that exists before the pod is frozen, and the only one that [Ready.Begin]
// needs. It tells runc what the standard streams were (descriptorsFilename in libcontainer).
const FirstImage = "descriptors.json"

// Freezer is the cgroup that holds all of the pod's processes.
type Freezer interface {
	Path() string                     // its directory
	Freeze(ctx context.Context) error // idempotent
	Frozen() (bool, error)
}

// DumpOptions say what to dump, and where. Directories must be absolute and exist.
type DumpOptions struct {
	Pid           int                 // the pod's init process
	Root          string              // its root file system
	NetNS         string              // its network namespace, which is not dumped
	Freezer       Freezer             // its cgroup
	External      map[string]string   // mount points that are not dumped -> the names under which a restore finds their sources
	Skipped       []string            // mount points that are neither dumped nor restored
	Descriptors   []string            // what its standard streams refer to, in runc's notation
	Watched       []string            // watched files that CRIU can find only by path
	Images        string              // an empty directory, for the images only
	Work          string              // a separate directory for the dump's log and marker
	Lazy          bool                // leave out private anonymous memory, except stacks; read it while the pod is frozen
	LeaveLocked   bool                // with Lazy: leave out locked memory too; needs Features.LazyLocked at both ends
	LeaveForked   bool                // write file pages that a process shares with its parent only once; needs Features.Forked at both ends
	LeaveShared   bool                // leave out shared anonymous memory and memfds; needs Features.SharedMemory
	LeaveHuge     bool                // with LeaveShared: including huge pages; needs Features.SharedHuge
	LeaveSegments int64               // leave out System V segments of at least this many bytes, unless they use huge pages; 0 is none; needs Features.Segments at both ends
	LeavePeers    bool                // dump unix sockets without their peers in other containers; needs unix-sockets.patch
	LeaveWaiting  bool                // leave out connections that wait to be accepted, and their data; needs unix-sockets.patch
	Flags         Flags               `json:"-"` // saves CRIU from scanning every page; may be nil
	Kernel        *kernelstate.Reader `json:"-"` // keeps the deadlines of sleeping calls, and socket errors; may be nil
	Program       string              // the CRIU executable; when empty, the drover-criu package's or else the one in PATH
	Apart         []string            // command prefix that lets CRIU outlive the caller; may be empty
}

// Dump is a dump in progress.
type Dump struct {
	options DumpOptions
	criu    *swrk
	taken   atomic.Bool   // set by Run or Cancel, whichever comes first
	done    chan struct{} // closed when CRIU has exited
}

// marker lets a restarted agent find the CRIU that its predecessor started.
type marker struct {
	Pid    int
	Start  uint64
	Cgroup string `json:",omitempty"` // of the pod
}

// StartDump starts CRIU and returns when it is about to seize the pod's processes, which still run. The caller then
// either stops traffic, freezes the pod and calls Run, or calls Cancel.
func StartDump(ctx context.Context, o DumpOptions) (*Dump, error) {
	opts, files, err := dumpRequest(o)
	defer func() { closeAll(files) }()
	if err != nil {
		return nil, fmt.Errorf("preparing the dump: %w", err)
	}
	closedConn, err := leaveOut(ctx, opts, o)
	if err != nil {
		return nil, fmt.Errorf("preparing the dump: %w", err)
	}
	var inherited []*os.File
	if closedConn != nil {
		files, inherited = append(files, closedConn), []*os.File{closedConn}
	}
	criu, err := startSwrk(o.Program, o.Apart, inherited...)
	if err != nil {
		return nil, err
	}
	d := &Dump{options: o, criu: criu, done: make(chan struct{})}
	if err := d.begin(ctx, opts); err != nil {
		return nil, errors.Join(fmt.Errorf("starting the dump: %w", d.explain(err)), ignoreExit(criu.close()))
	}
	return d, nil
}

func (d *Dump) begin(ctx context.Context, opts *rpc.CriuOpts) error {
	start, _, _ := detached.StartTime(d.criu.cmd.Process.Pid)
	m, err := json.Marshal(marker{Pid: d.criu.cmd.Process.Pid, Start: start, Cgroup: d.options.Freezer.Path()})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(d.options.Work, dumpMarker), m, 0o600); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { d.criu.conn.Close() })()
	kind := rpc.CriuReqType_DUMP
	// CRIU opens the request's files through /proc, so they must stay open until it has answered.
	if err := d.criu.send(&rpc.CriuReq{Type: &kind, Opts: opts}); err != nil {
		return err
	}
	at, _, err := d.criu.receive()
	if err != nil {
		return errors.Join(ctx.Err(), err)
	}
	if at != "pre-dump" {
		return fmt.Errorf("CRIU notified %q before pre-dump", at)
	}
	return nil
}

// Run dumps the pod, which must be frozen. It calls onLock when CRIU has seized the processes but not yet dumped their
// sockets; no packet may leave the pod from then on. It calls onDumped when the dump is complete. Either may be nil. If
// one of them fails, CRIU rolls back. Call Run only once.
//
// However Run ends, even by a crash of the caller, the pod stays alive and frozen with its connections intact. After
// AwaitDump, a thaw resumes it.
func (d *Dump) Run(ctx context.Context, onLock, onDumped func() error) error {
	if frozen, err := d.options.Freezer.Frozen(); err != nil || !frozen {
		return errors.Join(errors.New("dumping: the pod is not frozen"), err, d.Cancel())
	}
	if !d.taken.CompareAndSwap(false, true) {
		return errors.New("dumping: the dump was cancelled")
	}
	defer close(d.done)
	err := d.run(ctx, onLock, onDumped)
	if err != nil {
		err = fmt.Errorf("dumping: %w", d.explain(err))
	}
	if closed := d.criu.close(); err == nil && closed != nil {
		err = fmt.Errorf("dumping: %w", closed)
	}
	// The pod was frozen again before CRIU detached. If CRIU was killed, it must still end up frozen.
	if freeze := d.options.Freezer.Freeze(context.WithoutCancel(ctx)); freeze != nil {
		err = errors.Join(err, freeze)
	}
	return err
}

func (d *Dump) run(ctx context.Context, onLock, onDumped func() error) error {
	// Without a reply, CRIU rolls back at its next notification.
	defer context.AfterFunc(ctx, func() { d.criu.conn.Close() })()
	for {
		if err := d.criu.reply(true); err != nil {
			return errors.Join(ctx.Err(), err)
		}
		at, _, err := d.criu.receive()
		if err != nil {
			return errors.Join(ctx.Err(), err)
		}
		switch at {
		case "":
			return nil
		case "network-lock":
			err = errors.Join(d.writeFlags(), d.writeKernelState(), call(onLock)) // in this order: onLock may wait for work that runs meanwhile
		case "post-dump":
			err = d.dumped(ctx, onDumped)
		}
		if err != nil {
			return errors.Join(err, d.rollBack())
		}
	}
}

// dumped handles CRIU's post-dump. CRIU has thawed the freezer, and the processes are stopped only because it has
// seized them.
func (d *Dump) dumped(ctx context.Context, onDumped func() error) error {
	if err := d.options.Freezer.Freeze(ctx); err != nil {
		return err
	}
	return call(onDumped)
}

// rollBack rejects a notification, and waits until CRIU has detached from the pod.
func (d *Dump) rollBack() error {
	for proceed := false; ; proceed = true {
		if err := d.criu.reply(proceed); err != nil {
			return err
		}
		at, _, err := d.criu.receive()
		if err != nil || at == "" {
			return nil // the request failed, as intended
		}
	}
}

// Cancel stops the dump at any stage and waits until CRIU has exited. A concurrent Run returns an error. Cancel neither
// freezes nor thaws the pod. It is idempotent.
func (d *Dump) Cancel() error {
	if d.taken.CompareAndSwap(false, true) {
		defer close(d.done)
		return errors.Join(d.rollBack(), ignoreExit(d.criu.close()))
	}
	d.criu.conn.Close()
	<-d.done
	return nil
}

// explain adds the reason from CRIU's log to an error.
func (d *Dump) explain(err error) error {
	if reason := DecisiveError(filepath.Join(d.options.Work, dumpLog)); reason != "" && errors.Is(err, errRefused) {
		return fmt.Errorf("%w: %s", err, reason)
	}
	return err
}

// AwaitDump waits for the dump in a work directory to end, even if an earlier process started it. Such a dump detaches
// from the pod shortly after that process exits. If CRIU was killed, AwaitDump repairs what it left in the pod. The pod
// may then be thawed. Without a dump, AwaitDump returns at once.
func AwaitDump(ctx context.Context, work string) error {
	data, err := bounded.ReadRecord(filepath.Join(work, dumpMarker))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var m marker
	if err == nil && len(data) > 0 {
		err = json.Unmarshal(data, &m)
	}
	if err != nil {
		return fmt.Errorf("looking for a dump in %s: %w", work, err)
	}
	if err := detached.WaitStarted(ctx, m.Pid, m.Start); err != nil || m.Cgroup == "" {
		return err
	}
	return repair(m.Cgroup)
}

// dumpRequest builds the request. The caller closes the files after CRIU's first answer.
func dumpRequest(o DumpOptions) (*rpc.CriuOpts, []*os.File, error) {
	descriptors, err := json.Marshal(o.Descriptors)
	if err != nil {
		return nil, nil, err
	}
	if err := os.WriteFile(filepath.Join(o.Images, FirstImage), descriptors, 0o600); err != nil {
		return nil, nil, err
	}
	var netns unix.Stat_t
	if err := unix.Stat(o.NetNS, &netns); err != nil {
		return nil, nil, fmt.Errorf("network namespace %s: %w", o.NetNS, err)
	}
	images, err := os.Open(o.Images)
	if err != nil {
		return nil, nil, err
	}
	work, err := os.Open(o.Work)
	if err != nil {
		return nil, []*os.File{images}, err
	}
	lock, cgroups := rpc.CriuNetworkLockMethod_SKIP, rpc.CriuCgMode_IGNORE
	opts := &rpc.CriuOpts{
		ImagesDirFd: new(int32(images.Fd())), WorkDirFd: new(int32(work.Fd())),
		LogLevel: new(int32(2)), LogFile: new(dumpLog), NotifyScripts: new(true),
		Pid: new(int32(o.Pid)), Root: new(o.Root), LeaveRunning: new(true), FreezeCgroup: new(o.Freezer.Path()),
		TcpEstablished: new(true), FileLocks: new(true), OrphanPtsMaster: new(true), EvasiveDevices: new(true),
		// A deleted open file is included in the dump; CRIU's default limit is 1 MiB. If it still has other names, it
		// gets a temporary link until the restore, as do image files on overlayfs. An inotify watch is found by its
		// path.
		GhostLimit: new(uint32(1 << 30)), LinkRemap: new(true), ForceIrmap: new(true), IrmapScanPaths: o.Watched,
		NetworkLock: &lock, ManageCgroups: new(false), ManageCgroupsMode: &cgroups,
		External: []string{fmt.Sprintf("net[%d]:%s", netns.Ino, externalNet)}, SkipMnt: o.Skipped,
	}
	if o.LeavePeers {
		opts.External = append(opts.External, "unix[peers]")
	}
	if o.LeaveWaiting {
		opts.External, opts.TcpSkipInFlight = append(opts.External, "unix[waiting]"), new(true)
	}
	for at, name := range o.External {
		opts.ExtMnt = append(opts.ExtMnt, &rpc.ExtMountMap{Key: new(at), Val: new(name)})
	}
	return opts, []*os.File{images, work}, nil
}

func call(f func() error) error {
	if f == nil {
		return nil
	}
	return f()
}

func closeAll(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}

// ignoreExit drops the exit status of a CRIU whose failure is already known.
func ignoreExit(err error) error {
	var exit interface{ ExitCode() int }
	if errors.As(err, &exit) {
		return nil
	}
	return err
}
