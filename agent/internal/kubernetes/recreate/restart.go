package recreate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/preserve"
)

func (j *job) restartFile() string { return filepath.Join(filepath.Dir(j.imagesDir()), "restart") }

// restarts reports whether the kubelet must restart the containers, instead of their processes going on.
func (j *job) restarts() bool {
	_, err := os.Stat(j.restartFile())
	return err == nil
}

// inPlace names the volumes that are not copied, because the kubelet mounts them again.
func (j *job) inPlace() (dirs []string) {
	for _, claim := range j.aborted.Claims {
		dirs = append(dirs, driver.VolumePrefix+claim.Volume)
	}
	return dirs
}

// needsRestart returns why the containers must restart, or "". It fails if they would lose files by that.
func (j *job) needsRestart(harms []preserve.Harm) (why string, err error) {
	accepted, inPlace := preserve.Accepted(j.object.Annotations[preserve.AcceptAnnotation]), j.inPlace()
	for _, h := range harms {
		copied := len(h.In) == 0 || slices.ContainsFunc(h.In, func(dir string) bool { return !slices.Contains(inPlace, dir) })
		switch {
		case !copied || accepted.Has(h.Name) || h.Name == preserve.BirthTime && h.Dir != "":
		case h.InLayer || !j.aborted.RestartsKilled():
			return "", fmt.Errorf("the pod keeps running in its old containers, and the rollback waits while %s; to accept this, annotate the pod with %s=%s",
				h.Reason, preserve.AcceptAnnotation, accepted.With(preserve.Accepted(h.Name)))
		default:
			why = h.Reason
		}
	}
	return why, nil
}

// checkHarms spares the pod the pause of a dump that noteRestart would reject.
func (j *job) checkHarms(ctx context.Context) error {
	facts, err := j.Source.CheckpointFacts(ctx, j.plan.Pod)
	if err != nil {
		j.Log.Debug("could not inspect a pod before its dump, which inspects it again", "pod", j.plan.Pod.Name, "err", err)
		return nil
	}
	if _, err := j.needsRestart(facts.Harms); err != nil {
		return errors.Join(err, j.Cluster.ReportBlocked(ctx, j.object, err.Error()))
	}
	return nil
}

// noteRestart records whether a dumped pod restarts.
func (j *job) noteRestart(harms []preserve.Harm) error {
	why, err := j.needsRestart(harms)
	if why == "" {
		return err
	}
	j.Log.Warn("the containers of an aborted move restart with their volumes", "pod", j.plan.Pod.Name, "move", j.aborted.ID, "why", why)
	return os.WriteFile(j.restartFile(), nil, 0o600)
}
