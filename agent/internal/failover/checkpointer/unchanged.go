package checkpointer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// MatchStandby returns nil if the files of a pod without processes are those of its standby, and otherwise says why they may
// differ. It reads them all: fdatasync does not make a file's times durable.
func (cp *Checkpointer) MatchStandby(ctx context.Context, pod state.Pod) error {
	var want map[string]volumes.Fingerprint
	if c, err := cp.Checkpoints.Get(pod.Standby.Checkpoint); err != nil || json.Unmarshal(c.Trees, &want) != nil {
		return errors.New("this node has no record of the standby's files")
	}
	dirs, err := cp.Driver.MakeDirs(pod) // mounts their images
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		files, _, err := volumes.Hints{NoCopies: true}.Pack(ctx, io.Discard, dir.Path, want[dir.Name].Blank())
		if err != nil {
			return err
		}
		if files.Fingerprint() != want[dir.Name] {
			return fmt.Errorf("%s has changed since", dir.Name)
		}
	}
	return nil
}
