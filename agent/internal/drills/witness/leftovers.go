package witness

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// leftovers lists what should be gone from this node. Cached files, standbys and closing connections stay on purpose.
func (w *Witness) leftovers(ctx context.Context, j job) ([]string, error) {
	v := w.State.View()
	found, err := w.moveFiles(v, j.UID)
	if err != nil || slices.ContainsFunc(v.OpenMigrations(), func(m state.Migration) bool { return m.UID == j.UID }) {
		return found, err
	}
	status, err := w.Router.Status(ctx)
	if err != nil {
		return nil, err
	}
	var network route.PodStatus
	if i := slices.IndexFunc(status.Pods, func(p route.PodStatus) bool { return p.UID == j.UID }); i >= 0 {
		network = status.Pods[i]
	}
	add := func(present bool, what string) {
		if present {
			found = append(found, what)
		}
	}
	if p, _ := v.PodByUID(j.UID); p.Node == w.Node.Name {
		add(network.Held && p.Sleep == nil, "a hold on the pod's incoming packets")
		add(network.Diverted.IsValid(), "a route that diverts the pod's packets")
		add(network.EgressCut && p.Sleep == nil, "a block on the pod's outgoing packets")
		return found, nil
	}
	_, err = w.Driver.Info(j.UID)
	add(!errors.Is(err, driver.ErrNotFound), "a copy of the pod")
	add(network.UID != "", "the pod's network device "+network.Device)
	for _, path := range slices.Concat(j.Cgroups, []string{w.Pagers.Dir(j.UID), w.Node.StatePath(node.EmptyDirs, j.UID)}) {
		_, err := os.Lstat(path)
		add(err == nil, path)
	}
	return found, nil
}

// moveFiles lists the journals, notes and work directories of the pod's finished moves.
func (w *Witness) moveFiles(v state.View, uid string) (found []string, err error) {
	open := v.OpenMigrations()
	for _, dir := range []string{w.Node.StatePath(node.JournalsDir), w.Node.RunPath(node.MovesDir), w.Node.RunPath(node.NotesDir)} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			id, _, _ := strings.Cut(e.Name(), ".")
			if m, _ := v.Migration(id); m.UID == uid && !slices.Contains(open, m) || strings.HasPrefix(id, "resume-"+uid+"-") {
				found = append(found, filepath.Join(dir, e.Name()))
			}
		}
	}
	return found, nil
}
