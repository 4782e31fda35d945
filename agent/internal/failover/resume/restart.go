package resume

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
)

// harm returns why the memory of a checkpoint must not be restored, or "". Its files must be in place.
func (rs *Resumer) harm(ctx context.Context, pod state.Pod, c checkpoint.Checkpoint) (string, error) {
	var needs migrate.Facts
	if err := json.Unmarshal(c.Needs, &needs); err != nil {
		return "", fmt.Errorf("reading the requirements of checkpoint %s: %w", c.Name, err)
	}
	settings, settingsErr := rs.Driver.Settings(pod)
	dirs, err := rs.Driver.Dirs(pod)
	features, featuresErr := rs.Node.Features(ctx)
	if err := errors.Join(settingsErr, featuresErr, err); err != nil {
		return "", err
	}
	var changes preserve.Changes
	for _, dir := range dirs {
		if !inodes.OnImage(dir.Path) || inodes.Device(dir.Path) != needs.Numbered[dir.Name] {
			changes.Device = append(changes.Device, dir.Name)
		}
		if !inodes.OnImage(dir.Path) {
			changes.Births = append(changes.Births, dir.Name)
		}
	}
	here := preserve.End{Node: rs.Node.Name, Kinds: preserve.Supported(features.HasPatch)}
	for _, h := range append(preserve.Done(harmsOf(needs), changes), lostAt(here, needs.Uses)...) {
		if !settings.Accept.Has(h.Name) {
			return h.Reason, nil
		}
	}
	return "", nil
}

// lostAt returns the harms that a node does for lack of a CRIU patch.
func lostAt(node preserve.End, uses []preserve.Use) (harms []preserve.Harm) {
	for _, loss := range preserve.Losses(uses, node) {
		if loss.Harm != "" {
			harms = append(harms, preserve.Harm{Name: loss.Harm, Reason: loss.Reason})
		}
	}
	return harms
}

// harmsOf returns the harms of a checkpoint. An older release has only noted that a process had a database open.
func harmsOf(needs migrate.Facts) []preserve.Harm {
	harms := needs.Harms
	if needs.Classed {
		return harms
	}
	for _, w := range needs.Warnings {
		if reason, _, _ := strings.Cut(w, " open: "); strings.Contains(reason, " has the SQLite database ") {
			harms = append(harms, preserve.Harm{Name: preserve.SQLite, Reason: reason + " open, whose numbers change"})
		}
	}
	for _, use := range needs.Uses {
		for dir, device := range needs.Numbered {
			if use.Kind == preserve.InodeNumbers && use.Who != "the pod" && device != 0 {
				harms = append(harms, preserve.Harm{Name: preserve.SQLite, Dir: dir, Reason: use.Who + " has an SQLite database open, and " + dir + " gets another device number"})
			}
		}
	}
	return harms
}

// restart starts a pod on the files of a checkpoint, instead of restoring its memory.
func (rs *Resumer) restart(ctx context.Context, plan migrate.Plan, pod state.Pod, why string) error {
	tmpfs, err := rs.MountTmpfs(pod)
	if err == nil {
		err = rs.Restorer.RestoreTmpfs(plan, tmpfs)
	}
	if err := errors.Join(err, rs.PageReceiver.Discard(ctx, plan)); err != nil {
		return err
	}
	if err := errors.Join(rs.Router.RemovePod(ctx, pod.UID), rs.Target.Forget(ctx, plan), rs.FileSync.Sync(pod)); err != nil {
		return err
	}
	if err := errors.Join(rs.Teardown.NoteRestart(pod, why), rs.Replicas.SetRunning(pod.UID, true)); err != nil {
		return err
	}
	rs.Events.Emit(events.Event{
		Type: events.Warning, Reason: "RestartedOnFiles", Pod: pod.Name, Series: pod.Origin.Checkpoint,
		Message: fmt.Sprintf("restarting on the files of its %s, without its memory: %s", pod.Origin.Kind, why),
	})
	rs.Log.Warn("restarting a pod on the files of a checkpoint, without its memory", "pod", pod.Name, "checkpoint", pod.Origin.Checkpoint, "why", why)
	return rs.Start(ctx, pod)
}
