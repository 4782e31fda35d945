package recreate

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

func (j *job) restartFile() string { return filepath.Join(filepath.Dir(j.imagesDir()), "restart") }

// restarts reports whether the kubelet must restart the containers, instead of their processes going on.
func (j *job) restarts() bool {
	_, err := os.Stat(j.restartFile())
	return err == nil
}

// noteRestart decides that for a dumped pod, which can no longer be refused. inPlace names the volumes that are not copied.
func (j *job) noteRestart(harms []preserve.Harm, inPlace []string) error {
	accepted := preserve.Accepted(j.aborted.Pod.Annotations[preserve.AcceptAnnotation])
	harms = slices.DeleteFunc(harms, func(h preserve.Harm) bool {
		copied := len(h.In) == 0 || slices.ContainsFunc(h.In, func(dir string) bool { return !slices.Contains(inPlace, dir) })
		return !copied || accepted.Has(h.Name) || h.Name == preserve.BirthTime && h.Dir != ""
	})
	if len(harms) == 0 {
		return nil
	}
	log := j.Log.With("pod", j.plan.Pod.Name, "move", j.aborted.ID, "why", harms[0].Reason)
	if !j.aborted.RestartsKilled() || slices.ContainsFunc(harms, func(h preserve.Harm) bool { return h.InLayer }) {
		log.Error("the pod of an aborted move may misbehave, but a restart would lose its files; save them, and restart it")
		return nil
	}
	log.Warn("the containers of an aborted move restart with their volumes")
	return os.WriteFile(j.restartFile(), nil, 0o600)
}
