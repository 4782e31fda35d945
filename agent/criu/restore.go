package criu

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/bounded"
)

const (
	restoreLog    = "restore.log"  // named by runc
	restoreMarker = "restore.json" // the options, for OpenRestore
	gateVariable  = "DROVER_GATE"  // tells the gate where the work directory is
	gateFifo      = "verdict"      // FIFO: carries resume or cancel to the gate
	gateBell      = "bell"         // FIFO: the gate signals that it created one of the files below
	gateRestored  = "restored"     // exists when everything is restored and waiting
	gateResuming  = "resuming"     // exists from just before the pod can run its first instruction
	gateResumed   = "resumed"      // exists when the pod runs
)

// maxRestoreLog is the log size in bytes above which CRIU is taken to be looping, as it does when its page images are
// too short. The log would fill the disk. A normal log has a line of about 60 bytes for each mapping, file and socket.
const maxRestoreLog = 32 << 20

// RestoreOptions say what to restore, and how to start its monitor. Directories must be absolute and exist.
type RestoreOptions struct {
	Images     string            // directory with all images
	Work       string            // an empty directory for the log and the gate's state
	Gate       string            // path for the gate's script, on a file system that allows execution (/run often doesn't); in Work when empty
	Command    []string          // starts conmon; the restore options are appended
	Env        []string          // environment for Command
	MonitorPid string            // file that holds conmon's PID once Command has exited
	CRIUConfig string            // file of CRIU options that runc passes on; the restore writes it
	Cgroup     string            // directory of the cgroup in which the whole restore runs
	RuntimeLog string            // runc's log, one JSON object per line
	Mounts     map[string]string // mounts that the runtime doesn't pass to CRIU: name in the images -> source
	ReadOnly   []string          // paths below /proc that must be read-only, wherever the pod comes from
	Lazy       bool              // the images lack memory; a pager on lazy-pages.socket in Work supplies it, starting before Restored returns
	Shared     string            // directory of the omitted shared memory: a memfd for each, named by its source inode in hexadecimal; may be empty
	KeepCgroup bool              `json:"-"` // the monitor is runc itself, and [Ready.Cancel] must not let it remove the cgroup
	Features   Features          `json:"-"` // of the CRIU that runc starts; if zero, the restore asks it, which takes 7 ms
	LeaveIPC   bool              // another restore into the same IPC namespace restores the System V objects
	// Confine returns the AppArmor label that a thread gets, or "" for that of CRIU. An error stops the restore before it has
	// created a process. If it is nil, all labels are dropped.
	Confine func(Confinement) (label string, err error) `json:"-"`
}

// Restore is a restore in progress. All of its state is in its work directory, so any process can reopen it.
type Restore struct {
	options RestoreOptions
}

// gate is the script that CRIU runs at every stage of a restore, unless our patch has built it in
// (configs/criu/verdict-gate.patch). It blocks only at post-restore, when everything is restored and nothing runs. It
// never decides by itself: without a live agent it waits for one. CRIU before 4.2 reads its configuration twice and so
// runs the script twice; the second run repeats the first one's answer.
const gate = `#!/bin/sh
cd "$DROVER_GATE" || exit 1
case "$CRTOOLS_SCRIPT_ACTION" in
post-restore)
	if [ -e verdict-given ]; then exit "$(cat verdict-given)"; fi
	: > restored; echo 1<> bell ;;
pre-resume) : > resuming; exit 0 ;;
post-resume) : > resumed; echo 1<> bell; exit 0 ;;
*) exit 0 ;;
esac
while :; do
	verdict=
	read -r verdict < verdict
	case "$verdict" in
	resume) echo 0 > verdict-given; exit 0 ;;
	cancel) echo 1 > verdict-given; exit 1 ;;
	*) sleep 1 ;;
	esac
done
`

// ErrRan means that a restored pod is running or has run, so its images are out of date.
var ErrRan = errors.New("the pod runs already")

// StartRestore starts a restore and does not wait for it.
func StartRestore(ctx context.Context, o RestoreOptions) (*Restore, error) {
	r := newRestore(o)
	err := r.adapt()
	if err == nil {
		err = r.launch(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("starting the restore: %w", err)
	}
	return r, nil
}

func newRestore(o RestoreOptions) *Restore {
	if o.Gate == "" {
		o.Gate = filepath.Join(o.Work, "gate.sh")
	}
	return &Restore{options: o}
}

// OpenRestore finds the restore that an earlier process started in a work directory. If there is none, the error is
// os.ErrNotExist.
func OpenRestore(work string) (*Restore, error) {
	data, err := bounded.ReadRecord(filepath.Join(work, restoreMarker))
	if err != nil {
		return nil, fmt.Errorf("looking for a restore: %w", err)
	}
	if len(data) == 0 { // its writer died before it started anything
		return nil, fmt.Errorf("looking for a restore: %w", os.ErrNotExist)
	}
	r := &Restore{}
	if err := json.Unmarshal(data, &r.options); err != nil {
		return nil, fmt.Errorf("looking for a restore in %s: %w", work, err)
	}
	return r, nil
}

func (r *Restore) path(name string) string { return filepath.Join(r.options.Work, name) }

// Restored waits until everything is restored and waiting for Resume or Cancel. Any error but ctx's is the reason why
// the restore failed. A failed restore must still be cancelled, to clean up.
func (r *Restore) Restored(ctx context.Context) error {
	return r.await(ctx, gateRestored)
}

// Resume lets the restored pod run, and returns when it does. It is idempotent.
func (r *Restore) Resume(ctx context.Context) error {
	verdict, err := r.decide("resume")
	if err == nil {
		defer verdict.Close() // a FIFO loses its content when the last descriptor is closed
		err = r.await(ctx, gateResumed)
	}
	if err != nil {
		return fmt.Errorf("resuming: %w", err)
	}
	return nil
}

// Cancel stops a restore at any stage, or cleans up after a failed one. The restored processes never run, and send no
// packet. If the pod may already be running, Cancel leaves it alone and returns ErrRan. It is idempotent. The caller
// must have the runtime remove its own record of the pod.
func (r *Restore) Cancel(ctx context.Context) error {
	if err := r.cancel(ctx); err != nil {
		return fmt.Errorf("cancelling the restore: %w", err)
	}
	return nil
}

func (r *Restore) cancel(ctx context.Context) error {
	if r.Ran() {
		return ErrRan
	}
	if exists(r.path(gateRestored)) { // let CRIU roll back by itself, which leaves the least behind
		if verdict, err := r.decide("cancel"); err == nil {
			limit, cancel := context.WithTimeout(ctx, 2*time.Second)
			_ = r.awaitMonitorExit(limit)
			cancel()
			verdict.Close()
		}
	}
	if r.Ran() { // a resume came first
		return ErrRan
	}
	if err := r.killAll(ctx); err != nil {
		return err
	}
	if err := r.sweep(); err != nil {
		return err
	}
	if r.Ran() { // it started running meanwhile: it is dead now, and its images are out of date
		return ErrRan
	}
	return nil
}

// Cgroup returns the directory of the cgroup in which the restore runs.
func (r *Restore) Cgroup() string { return r.options.Cgroup }

// Ran reports whether the pod is running, has run, or may have.
func (r *Restore) Ran() bool { return exists(r.path(gateResuming)) || exists(r.path(gateResumed)) }

// decide sends a verdict to the gate.
func (r *Restore) decide(verdict string) (*os.File, error) {
	// Opened for reading and writing, the FIFO neither blocks nor fails if the gate isn't there yet.
	f, err := os.OpenFile(r.path(gateFifo), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteString(verdict + "\n"); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// await waits until the gate has created that file, or the restore has failed.
func (r *Restore) await(ctx context.Context, name string) error {
	// This is a FIFO because closing an inotify instance takes 10 to 20 ms. Opened for reading and writing, it never
	// blocks and never reaches EOF.
	bell, err := os.OpenFile(r.path(gateBell), os.O_RDWR|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer bell.Close()
	monitor, err := r.openMonitor()
	if err != nil {
		return err
	}
	if monitor >= 0 {
		defer unix.Close(monitor)
	}
	rung := make([]byte, 16)
	for {
		ended := monitor < 0 || readable(monitor)
		if exists(r.path(name)) {
			return nil
		}
		if ended {
			return errors.New(r.reason())
		}
		if log, err := os.Stat(r.path(restoreLog)); err == nil && log.Size() > maxRestoreLog {
			return fmt.Errorf("CRIU is stuck in a loop: %s", lastLine(r.path(restoreLog)))
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := bell.SetReadDeadline(time.Now().Add(pollMillis * time.Millisecond)); err != nil {
			return err
		}
		if _, err := bell.Read(rung); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("waiting for the gate: %w", err)
		}
	}
}

// openMonitor returns a pidfd of conmon, or -1 if it has exited.
func (r *Restore) openMonitor() (int, error) {
	var pid int
	data, err := bounded.ReadRecord(r.options.MonitorPid)
	if errors.Is(err, os.ErrNotExist) {
		return -1, nil
	}
	if err == nil {
		_, err = fmt.Sscan(string(data), &pid)
	}
	if err != nil {
		return -1, fmt.Errorf("looking for the monitor: %w", err)
	}
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return -1, nil
	}
	if err != nil {
		return -1, fmt.Errorf("looking for the monitor: %w", err)
	}
	// Another process may have reused the PID.
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || !strings.Contains(string(line), r.options.Work) {
		unix.Close(fd)
		return -1, nil
	}
	return fd, nil
}

// awaitMonitorExit waits until the monitor has exited, or the pod may be running.
func (r *Restore) awaitMonitorExit(ctx context.Context) error {
	monitor, err := r.openMonitor()
	if err != nil || monitor < 0 {
		return err
	}
	defer unix.Close(monitor)
	for !readable(monitor) && !r.Ran() {
		if err := ctx.Err(); err != nil {
			return err
		}
		_, _ = unix.Poll([]unix.PollFd{{Fd: int32(monitor), Events: unix.POLLIN}}, pollMillis)
	}
	return nil
}

// reason returns why the restore failed.
func (r *Restore) reason() string {
	if reason := DecisiveError(r.path(restoreLog)); reason != "" {
		return reason
	}
	data, _ := os.ReadFile(r.options.RuntimeLog)
	for _, line := range strings.Split(string(data), "\n") {
		var entry struct{ Level, Msg string }
		if json.Unmarshal([]byte(line), &entry) == nil && entry.Level == "error" {
			return entry.Msg
		}
	}
	if dir := r.path(""); full(dir) {
		return "no space is left on the file system of " + dir
	}
	return "the pod's monitor ended, and neither CRIU nor runc says why"
}

// full reports whether the file system is too full for a log, which would explain an empty one.
func full(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(dir, &st) == nil && st.Bavail*uint64(st.Bsize) < 1<<20
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
