package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// setVolumesAside keeps the next mesh from showing old files in a new volume of the same name, or from replacing them.
func setVolumesAside(stateDir, identityDir string) (aside string, err error) {
	prefix := "left-"
	if id, err := transport.LoadIdentity(identityDir); err == nil { // a host with a damaged identity can leave too
		prefix = asidePrefix(id)
	}
	for _, name := range []string{"named", "copies"} {
		entries, err := os.ReadDir(filepath.Join(stateDir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("looking for volumes: %w", err)
		}
		if len(entries) == 0 {
			continue
		}
		if aside == "" {
			if aside, err = os.MkdirTemp(stateDir, prefix); err != nil {
				return "", err
			}
		}
		if err := durable.Rename(filepath.Join(stateDir, name), filepath.Join(aside, name)); err != nil {
			return "", fmt.Errorf("setting the volumes aside: %w", err)
		}
	}
	return aside, nil
}

// holdings says what a mesh has on a node.
type holdings interface {
	PodsAt(node string) []state.Pod
	VolumesAt(node string) []state.Volume
	CopiesAt(node string) []state.Copy
}

// takeVolumesBack undoes setVolumesAside for the volumes and copies that v has on a restored node.
func takeVolumesBack(stateDir string, id *transport.Identity, v holdings) error {
	here := podsIn(stateDir)
	aside := lastSetAside(stateDir, id, slices.ContainsFunc(v.PodsAt(id.Node), func(p state.Pod) bool { return slices.Contains(here, p.UID) }))
	if aside == "" {
		return nil
	}
	var paths []string
	for _, volume := range v.VolumesAt(id.Node) {
		paths = append(paths, filepath.Join("named", volume.Name))
	}
	for _, c := range v.CopiesAt(id.Node) {
		paths = append(paths, filepath.Join("copies", c.Name))
	}
	for _, path := range paths {
		from, to := filepath.Join(aside, path), filepath.Join(stateDir, path)
		_, missing := os.Lstat(from)
		if _, err := os.Lstat(to); err == nil || errors.Is(missing, fs.ErrNotExist) { // it is back already, or was never set aside
			continue
		}
		if err := errors.Join(durable.MkdirAll(filepath.Dir(to), 0o700), durable.Rename(from, to)); err != nil {
			return fmt.Errorf("taking %s back: %w", from, err)
		}
	}
	for _, name := range []string{"named", "copies", "."} {
		_ = os.Remove(filepath.Join(aside, name)) // only if it is empty
	}
	return nil
}

// lastSetAside returns the directory that setVolumesAside has made last for a node, or "". One that names no owner counts only if
// the node's pods are still on this host.
func lastSetAside(stateDir string, id *transport.Identity, hasPods bool) (dir string) {
	all, _ := fs.Glob(os.DirFS(stateDir), "left-*") // the pattern is valid
	var last time.Time
	for _, name := range all {
		own := strings.HasPrefix(name, asidePrefix(id)) || hasPods && !strings.Contains(name, "@")
		if info, err := os.Stat(filepath.Join(stateDir, name)); own && err == nil && info.ModTime().After(last) {
			dir, last = filepath.Join(stateDir, name), info.ModTime()
		}
	}
	return dir
}

func asidePrefix(id *transport.Identity) string { return "left-" + id.Node + "@" + id.Mesh + "-" }
