package recreate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// checkInterval is how often the new Pod object is checked while the kubelet starts it.
	checkInterval = 2 * time.Second
	// dumpPause is how long the pod runs undisturbed after a dump that has failed.
	dumpPause = 10 * time.Second
)

// create creates the new Pod object, and waits until the kubelet has started its placeholders.
func (j *job) create(ctx context.Context) error {
	if err := j.Driver.Expect(j.move); err != nil {
		return err
	}
	for {
		if err := j.check(ctx); err != nil {
			return err
		}
		waiting, cancel := context.WithTimeout(ctx, checkInterval)
		err := j.Driver.Await(waiting, j.move)
		again := err != nil && waiting.Err() != nil && ctx.Err() == nil
		cancel()
		if !again {
			return err
		}
	}
}

// check makes sure that the pod still runs and that its new Pod object exists.
func (j *job) check(ctx context.Context) error {
	status, err := j.Driver.Status(j.move.UID)
	if errors.Is(err, driver.ErrNotFound) || err == nil && !status.Live {
		return fmt.Errorf("%w: it has no process left", errLost)
	} else if err != nil {
		return err
	}
	j.object, err = j.Cluster.Recreate(ctx, j.aborted, j.move.ID)
	if errors.Is(err, kube.ErrPodGone) {
		return fmt.Errorf("%w: %w", errLost, err)
	}
	return err
}

// dumpOrResume leaves the pod either dumped and frozen, or running.
func (j *job) dumpOrResume(ctx, paused context.Context) error {
	if err := j.resume(paused); err != nil { // an earlier agent may have frozen it
		return err
	}
	if err := j.check(ctx); err != nil {
		return err
	}
	err := j.checkHarms(ctx)
	if err == nil {
		err = j.dump(paused)
	}
	if err != nil {
		err = errors.Join(err, j.resume(paused))
		task.Sleep(ctx, dumpPause)
	}
	return err
}

func (j *job) resume(ctx context.Context) error {
	if err := j.Source.Resume(ctx, j.plan); err != nil {
		return err
	}
	if err := j.Router.Admit(j.move.UID); !errors.Is(err, route.ErrNoPod) {
		return err
	}
	return nil
}

// dump writes the pod's memory and files to disk. The pod stays frozen, and can't send.
func (j *job) dump(ctx context.Context) (err error) {
	s, pod := j.Source, j.plan.Pod
	if err := errors.Join(disk.EmptyDirs(filepath.Dir(j.imagesDir())), os.MkdirAll(j.workDir(), 0o700)); err != nil {
		return err
	}
	files := s.FileSync.NewPacker(pod)
	files.Skip = append(files.Skip, j.inPlace()...)
	cutover, err := s.Cutover(ctx, pod, "")
	if err != nil {
		return err
	}
	d, err := s.DumpTo(ctx, j.plan, j.imagesDir())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Cancel()) }()
	go func() {
		for range d.Images() {
			continue // they are already in place
		}
	}()
	if err := cutover.FinishHandshakes(ctx); err != nil {
		return err
	}
	if err := s.Router.Hold(pod.UID); err != nil {
		return err
	}
	if err := cutover.Drain(ctx); err != nil {
		return err
	}
	if err := s.Freeze(ctx, pod); err != nil {
		return err
	}
	if err := d.Run(ctx, cutover.ShutEgress, func() error { return filesync.PackToFile(ctx, j.filesFile(), files.PackFrozen) }); err != nil {
		return err
	}
	if err := j.noteRestart(d.Harms()); err != nil {
		return err
	}
	return os.Symlink(j.imagesDir(), filepath.Join(j.workDir(), "images"))
}

// unpack gives the new sandbox the pod's address and files. Its packets are held from here on.
func (j *job) unpack(ctx context.Context) error {
	if err := j.Driver.Assign(j.move); err != nil {
		return err
	}
	if _, err := j.Router.Prepare(ctx, j.plan.Pod, true); err != nil {
		return err
	}
	f, err := os.Open(j.filesFile())
	if err != nil {
		return err
	}
	defer f.Close()
	return j.FileSync.Apply(ctx, j.plan.Pod, f)
}

// restore restores and resumes the pod, unless an earlier attempt has let it run.
func (j *job) restore(ctx context.Context, reach func(point string)) error {
	if err := j.Target.Cancel(ctx, j.plan); errors.Is(err, migrate.ErrRan) {
		return nil
	} else if err != nil {
		return err
	}
	if err := j.Attachments.Load(ctx, j.move, j.imagesDir()); err != nil {
		return err
	}
	j.plan.Terms.Restart = j.restarts()
	r, err := j.Target.Restore(ctx, j.plan)
	if err != nil {
		return err
	}
	if err := r.Wait(ctx); err != nil {
		return err
	}
	reach("recreate.gate")
	defer reach("recreate.resumed")
	return r.Resume(ctx)
}

// release delivers the held packets to the running pod, and makes it an ordinary one.
func (j *job) release(ctx context.Context) error {
	if _, err := j.Driver.Sandbox(j.move.UID); !errors.Is(err, driver.ErrNotFound) {
		if err := j.Target.Release(ctx, j.plan); err != nil {
			return err
		}
	}
	if j.restarts() {
		if err := j.Driver.KillRestored(j.move.UID); err != nil {
			return err
		}
	}
	if err := errors.Join(j.Driver.Unprotect(j.move.UID), j.Attachments.Finish(ctx, j.move)); err != nil {
		return err
	}
	j.Log.Info("restored a pod into a new Pod object", "pod", j.plan.Pod.Name, "move", j.aborted.ID)
	return errors.Join(j.Target.Forget(ctx, j.plan), os.RemoveAll(filepath.Dir(j.imagesDir())))
}

// abandon removes the old copy and the new one, and only then the Pod object, so that the pod's workload may start another.
func (j *job) abandon(ctx context.Context) error {
	if err := errors.Join(j.Target.Destroy(ctx, j.plan), j.Driver.Unexpect(j.move.ID)); err != nil {
		return err
	}
	return errors.Join(j.Cluster.Abandon(ctx, j.aborted, j.move.ID), os.RemoveAll(filepath.Dir(j.imagesDir())))
}
