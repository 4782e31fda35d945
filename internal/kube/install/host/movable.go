package host

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/internal/kube/install"
)

// containerd doesn't tell a CNI plugin a pod's RuntimeClass, but it lets a handler have a network configuration of its own. So with
// cluster.movableCIDR, drover's handler gets a copy of the CNI's, in which the entry of drover's plugin differs.

const movableEntry = `{"type": "` + plugin + `", "movable": true, "capabilities": {"portMappings": true}}`

// movableConfDir returns the directory of that copy, or "" if the cluster needs none.
func movableConfDir(c install.Cluster) string {
	if !c.MovableCIDR.IsValid() {
		return ""
	}
	return install.Dir + "/net.d"
}

// copyForMovable brings the copy up to date, with that entry for the plugin, if the node needs one.
func (c CNI) copyForMovable(entry string) error {
	if c.MovableDir == "" {
		return nil
	}
	_, _, chained, err := c.active()
	if err != nil {
		return err
	}
	found, err := entries(chained)
	if err != nil {
		return err
	}
	ours, file := found[len(found)-1], filepath.Join(c.MovableDir, "10-movable.conflist")
	want := slices.Concat(chained[:ours.start], []byte(entry), chained[ours.end:])
	if old, _ := readConfig(file); bytes.Equal(old, want) {
		return nil
	}
	if err := os.MkdirAll(c.MovableDir, 0o700); err != nil {
		return err
	}
	return writeConfig(file, want)
}
