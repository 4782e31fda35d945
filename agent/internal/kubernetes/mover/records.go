package mover

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/kube"
)

// record is what the source must remember to clean up after a move. It exists from before the first change, which is earlier than
// the move's journal, until after the last.
type record struct {
	Move kube.Move `json:"move"`
	// TargetNode is the target's name in the mesh.
	TargetNode string `json:"targetNode"`
	// Sandbox is the path of the source's network namespace, which exists until the kubelet has stopped the pod.
	Sandbox string `json:"sandbox"`
	// Retired means that the pod has left for good.
	Retired bool `json:"retired,omitempty"`
	// Recreating means that the move was undone after it had deleted the Pod object.
	Recreating bool `json:"recreating,omitempty"`
}

// records is a directory with one file for each record.
type records string

func (dir records) path(id string) string { return filepath.Join(string(dir), id+".json") }

// workDir is where [Mover.Recreate] keeps its files, for as long as the record exists.
func (dir records) workDir(id string) string { return filepath.Join(string(dir), id+".recreate") }

func (dir records) put(r record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(string(dir), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(dir.path(r.Move.ID), data, 0o600)
}

func (dir records) get(id string) (record, error) { return readRecord(dir.path(id)) }

func readRecord(path string) (r record, err error) {
	data, err := bounded.ReadRecord(path)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("reading %s: %w", path, err)
	}
	if r.Move.Pod == nil {
		return r, fmt.Errorf("reading %s: it has no Pod object", path)
	}
	return r, nil
}

func (dir records) remove(id string) error {
	if err := os.Remove(dir.path(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(dir.workDir(id))
}

// all returns the records that can be read. The error names the others.
func (dir records) all() (all []record, err error) {
	paths, err := filepath.Glob(dir.path("*"))
	for _, path := range paths {
		r, readErr := readRecord(path)
		if err = errors.Join(err, readErr); readErr == nil {
			all = append(all, r)
		}
	}
	return all, err
}
