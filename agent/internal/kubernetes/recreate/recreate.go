package recreate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/mover"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/pipeline/target"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/kube"
)

// pauseTimeout limits an attempt from the dump on. That part goes on when the agent is stopped, because the pod is paused.
const pauseTimeout = 10 * time.Minute

// podDriver is what this package needs of the kubelet driver.
type podDriver interface {
	Status(uid string) (driver.Status, error)
	Sandbox(uid string) (netns string, err error)
	Expect(m kube.Move) error
	Unexpect(id string) error
	Await(ctx context.Context, m kube.Move) error
	Assign(m kube.Move) error
	Disturbed(uid string) bool
	KillRestored(uid string) error
	Unprotect(uid string) error
}

// Recreator puts pods into new Pod objects. This node is both ends of such a move.
type Recreator struct {
	Node        *node.Node
	Driver      podDriver
	Cluster     kube.Source
	State       cluster.State
	Source      *source.Source
	Target      *target.Target
	FileSync    *filesync.Syncer
	Router      *routing.Router
	Teardown    *teardown.Teardown
	Attachments mover.Attachments
	Reach       func(ctx context.Context, point string) // called before each step, where a drill can inject a fault
	Log         *slog.Logger
}

// job is the work for one pod.
type job struct {
	*Recreator
	aborted kube.Move    // the move that has deleted the Pod object
	move    kube.Move    // from the old Pod object to the new one
	plan    migrate.Plan // of move
	object  *corev1.Pod  // the new one, as of the last check
	dir     string       // on disk
}

// The steps. Each is recorded before it runs, and can be repeated.
const (
	create  = "create"
	dump    = "dump"
	remove  = "remove"
	unpack  = "unpack"
	restore = "restore"
	release = "release"
	abandon = "abandon" // instead of the remaining ones, if the pod can't go on
	done    = "done"
)

// errLost means that the pod can't go on, however often a step is repeated.
var errLost = errors.New("the pod has ended")

// Recreate restores the pod of the aborted move m into a new Pod object. The caller repeats it with the same dir until it
// succeeds, and removes dir then. If the pod has ended meanwhile, or someone deletes the new object, it removes both.
func (r *Recreator) Recreate(ctx context.Context, m kube.Move, dir string) error {
	pod, ok := r.State.View().PodByUID(m.UID)
	if !ok {
		return errors.New("the mesh has no record of the pod")
	}
	j := &job{Recreator: r, aborted: m, move: local(m), plan: r.Node.LocalPlan(pod), dir: dir}
	j.plan.ID, j.plan.Kubernetes = j.move.ID, &j.move
	step, err := j.recorded()
	for err == nil && step != done {
		r.Reach(ctx, "recreate."+step)
		if step, err = j.run(ctx, step); errors.Is(err, errLost) {
			r.Log.Error("a pod could not be restored after its move was aborted", "pod", pod.Name, "move", m.ID, "err", err)
			step, err = abandon, nil
		}
		if err == nil {
			err = j.record(step)
		}
	}
	return err
}

// local returns the move from the deleted Pod object to its successor on the same node.
func local(m kube.Move) kube.Move {
	m.ID, m.Target, m.Claims = m.ID+"-back", m.Source, slices.Clone(m.Claims)
	for i := range m.Claims {
		m.Claims[i].Copied = false
	}
	return m
}

// run runs a step and returns the next.
func (j *job) run(ctx context.Context, step string) (next string, err error) {
	if step == create {
		return dump, j.create(ctx)
	}
	if step == abandon {
		return done, j.abandon(ctx)
	}
	paused, cancel := context.WithTimeout(context.WithoutCancel(ctx), pauseTimeout)
	defer cancel()
	switch step {
	case dump:
		return remove, j.dumpOrResume(ctx, paused)
	case release:
		return done, j.release(paused)
	}
	if _, err := os.Stat(j.workDir()); errors.Is(err, fs.ErrNotExist) { // the images were not synced, and the pod may have run since
		return "", fmt.Errorf("%w: the node has rebooted", errLost)
	}
	switch step {
	case remove:
		return unpack, j.Teardown.RemovePod(paused, j.plan.Pod, false)
	case unpack:
		return restore, j.unlessStopped(j.unpack(paused))
	case restore:
		return release, j.unlessStopped(j.restore(paused, func(point string) { j.Reach(ctx, point) }))
	}
	return "", fmt.Errorf("%s names the unknown step %.40q", j.stepFile(), step)
}

// unlessStopped makes an error final if the kubelet is stopping the new Pod, or has. So deleting it ends a restore that keeps failing.
func (j *job) unlessStopped(err error) error {
	if err == nil {
		return nil
	}
	if _, gone := j.Driver.Sandbox(j.move.UID); errors.Is(gone, driver.ErrNotFound) || j.Driver.Disturbed(j.move.UID) {
		return fmt.Errorf("%w: its new Pod object was deleted or evicted: %w", errLost, err)
	}
	return err
}

func (j *job) stepFile() string  { return filepath.Join(j.dir, "step") }
func (j *job) imagesDir() string { return filepath.Join(j.dir, "data", "images") }
func (j *job) filesFile() string { return filepath.Join(j.dir, "data", "files") }

// workDir holds the state of CRIU's dump and restore. A reboot removes it.
func (j *job) workDir() string { return j.Node.MoveDir(j.plan.ID) }

func (j *job) recorded() (string, error) {
	step, err := bounded.ReadRecord(j.stepFile())
	if errors.Is(err, fs.ErrNotExist) {
		return create, durable.MkdirAll(j.dir, 0o700)
	}
	return string(step), err
}

func (j *job) record(step string) error { return durable.WriteFile(j.stepFile(), []byte(step), 0o600) }
