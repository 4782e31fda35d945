package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
)

// setVolumesAside keeps the next mesh from showing old files in a new volume of the same name, or from replacing them.
func setVolumesAside(stateDir string) (aside string, err error) {
	for _, name := range []string{"named", "copies"} {
		entries, err := os.ReadDir(filepath.Join(stateDir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("looking for volumes: %w", err)
		}
		if len(entries) == 0 {
			continue
		}
		if aside == "" {
			if aside, err = os.MkdirTemp(stateDir, "left-"); err != nil {
				return "", err
			}
		}
		if err := durable.Rename(filepath.Join(stateDir, name), filepath.Join(aside, name)); err != nil {
			return "", fmt.Errorf("setting the volumes aside: %w", err)
		}
	}
	return aside, nil
}

// takeVolumesBack undoes setVolumesAside for those of a restored node's pods that are still on this host.
func takeVolumesBack(stateDir string, pods []state.Pod) error {
	aside, here := lastSetAside(stateDir), podsIn(stateDir)
	if aside == "" {
		return nil
	}
	for _, p := range pods {
		if !slices.Contains(here, p.UID) {
			continue
		}
		for _, volume := range p.Needs.Volumes {
			from, to := filepath.Join(aside, "named", volume), filepath.Join(stateDir, "named", volume)
			_, missing := os.Lstat(from)
			if _, err := os.Lstat(to); err == nil || errors.Is(missing, fs.ErrNotExist) { // an earlier attempt or another pod has taken it
				continue
			}
			if err := errors.Join(durable.MkdirAll(filepath.Dir(to), 0o700), durable.Rename(from, to)); err != nil {
				return fmt.Errorf("giving pod %s its volume %s back: %w", p.Name, volume, err)
			}
		}
	}
	_, _ = os.Remove(filepath.Join(aside, "named")), os.Remove(aside) // only if they are empty
	return nil
}

// lastSetAside returns the directory that setVolumesAside has made last, or "".
func lastSetAside(stateDir string) (dir string) {
	all, _ := fs.Glob(os.DirFS(stateDir), "left-*") // the pattern is valid
	var last time.Time
	for _, name := range all {
		if info, err := os.Stat(filepath.Join(stateDir, name)); err == nil && info.ModTime().After(last) {
			dir, last = filepath.Join(stateDir, name), info.ModTime()
		}
	}
	return dir
}
