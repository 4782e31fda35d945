package supervisor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

const (
	// diskInterval is the time between two scans. No event tells of a directory's growth.
	diskInterval = 5 * time.Second
	// diskRest keeps the scans of many files to a tenth of a core: each is followed by this many times its duration.
	diskRest = 9
	// diskGrace is short because the pod may still be writing. It also limits the wait for a quorum.
	diskGrace = 2 * time.Second
	// minHeadroom is the least that a pod may write while its user deletes files, in bytes.
	minHeadroom = 1 << 20
)

// An excess is a limit that a pod is over.
type excess struct {
	pod.DiskLimit
	used int64
}

// allowance has the sizes up to which a pod may stay over its limits, by [pod.DiskLimit.Of].
type allowance map[string]int64

// RunDiskLimits stops the pods that are over a limit on their disk use, until ctx ends. The kubelet would delete their files.
func (su *Supervisor) RunDiskLimits(ctx context.Context, arriving func(uid string) bool) {
	var stopping sync.WaitGroup
	defer stopping.Wait()
	loop := task.Loop{Every: diskInterval, Rest: diskInterval, Failed: task.LogOnce(su.Log.Error, "measuring the disk use of pods")}
	loop.Run(ctx, func(ctx context.Context) (errs error) {
		begun, v := time.Now(), su.State.View()
		for uid := range su.allowances.Range {
			if p, _ := v.PodByUID(uid.(string)); p.Node != su.Node.Name {
				su.allowances.Delete(uid)
			}
		}
		for _, p := range v.PodsAt(su.Node.Name) {
			if v.FeatureLevel() < state.LevelWorkloads || arriving(p.UID) || !su.runsHere(p) {
				continue
			}
			why, err := su.overDiskLimit(ctx, p)
			if errs = errors.Join(errs, err); why != "" {
				stopping.Go(func() { su.stopForDisk(ctx, p) })
			}
		}
		task.Sleep(ctx, diskRest*time.Since(begun)-diskInterval)
		return errs
	})
}

// overDiskLimit returns why a pod must stop, or "".
func (su *Supervisor) overDiskLimit(ctx context.Context, p state.Pod) (why string, err error) {
	over, finished, err := su.excesses(ctx, p)
	if err != nil || finished {
		return "", err
	}
	if len(over) == 0 {
		su.allowances.Delete(p.UID)
	}
	stored, _ := su.allowances.Load(p.UID)
	allowed, _ := stored.(allowance)
	for _, e := range over {
		if e.used > allowed[e.Of] {
			return fmt.Sprintf("%s used %s of disk, more than its %s of %s. Its files are kept: run drover pod start %s and delete some, or raise the limit",
				e.Of, units.Size(e.used), e.Field, units.Size(e.Bytes), p.Name), nil
		}
	}
	return "", nil
}

// allowExcess lets a pod that a user starts keep what it has, and write a little more. Nobody could delete its files otherwise.
func (su *Supervisor) allowExcess(ctx context.Context, p state.Pod) error {
	over, _, err := su.excesses(ctx, p)
	allowed := allowance{}
	for _, e := range over {
		allowed[e.Of] = e.used + max(e.Bytes/10, minHeadroom)
	}
	su.allowances.Store(p.UID, allowed)
	return err
}

// excesses measures a pod against the limits of its committed manifest, which may have changed since it started.
func (su *Supervisor) excesses(ctx context.Context, p state.Pod) (over []excess, finished bool, err error) {
	m := new(pod.Manifest)
	if err := m.UnmarshalJSON(p.Manifest); err != nil || len(m.DiskLimits()) == 0 {
		return nil, false, err
	}
	status, err := su.Runtime.Status(p.UID)
	if err != nil {
		return nil, false, err
	}
	dirs, err := su.Driver.Dirs(p)
	if err != nil {
		return nil, false, err
	}
	sizes := map[string]int64{}
	for _, l := range m.DiskLimits() {
		e, names := excess{DiskLimit: l}, countedDirs(l, status)
		for _, dir := range dirs {
			if !slices.Contains(names, dir.Name) {
				continue
			}
			if _, measured := sizes[dir.Name]; !measured {
				tally := disk.NewTally(0)
				if err := tally.Add(ctx, dir.Path); err != nil {
					return nil, false, fmt.Errorf("pod %s: %w", p.Name, err)
				}
				sizes[dir.Name] = tally.Bytes()
			}
			e.used += sizes[dir.Name]
		}
		if e.used > l.Bytes {
			over = append(over, e)
		}
	}
	return over, WorkDone(m, status), nil
}

// countedDirs names the directories under a limit. A finished init container is left out: nobody can delete its files.
func countedDirs(l pod.DiskLimit, status pod.Status) (names []string) {
	for _, c := range status.Containers {
		if slices.Contains(l.Containers, c.Name) && (!c.Init || c.Sidecar || !Succeeded(c)) {
			names = append(names, driver.RootPrefix+c.Name)
		}
	}
	for _, v := range l.Volumes {
		names = append(names, driver.VolumePrefix+v)
	}
	return names
}

// stopForDisk stops a pod even without a quorum. It then holds the pod's lock, so that nothing restarts it before the commit.
func (su *Supervisor) stopForDisk(ctx context.Context, p state.Pod) {
	if !su.Owner.Lock(p.UID) {
		return
	}
	defer su.Owner.Unlock(p.UID)
	if fenced, _ := su.Runtime.WholeFrozen(p.UID); fenced || !su.runnable(p) {
		return
	}
	p, _ = su.Owner.Owns(p)            // runnable has checked that
	why, _ := su.overDiskLimit(ctx, p) // a start or an update may have ended since the scan, which also reports any error
	if why == "" {
		return
	}
	su.Events.Emit(events.Event{Type: events.Warning, Reason: "DiskLimitExceeded", Pod: p.Name, Message: "stopping it: " + why})
	commit := func(ctx context.Context) bool {
		err := su.Proposer.Change(ctx, "stopping pod "+p.Name, state.StopPod{Name: p.Name, UID: p.UID, Stopped: true, Reason: why, Epoch: p.Epoch})
		if err == nil {
			su.releaseOutput(p)
		}
		return err == nil
	}
	soon, cancel := context.WithTimeout(ctx, diskGrace)
	defer cancel()
	committed := commit(soon)
	if err := su.Runtime.Stop(ctx, p.UID, diskGrace); err != nil && ctx.Err() == nil {
		su.Log.Error("stopping a pod that is over a disk limit", "pod", p.Name, "err", err)
	}
	for !committed && su.runnable(p) && task.Sleep(ctx, pollInterval) {
		committed = commit(ctx)
	}
}
