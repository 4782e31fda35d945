package routing

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// openingImage lists the connections that a frozen pod was opening, as [route.Connection]. It exists only if there were any.
	// Older targets ignore it.
	openingImage   = "opening.json"
	maxOpeningSize = 4 << 20
	// muteAfterRelease outlasts the old SYN-ACKs that are still in flight. A socket repeats its SYN only after a second.
	muteAfterRelease = 500 * time.Millisecond
)

// SaveOpening writes the connections that a frozen pod was opening to an image in dir, if it has any, and returns the image's name.
func (b *Buffer) SaveOpening(p migrate.Plan, dir string) ([]string, error) {
	if p.Source == p.Target {
		return nil, nil
	}
	all, err := b.Router.Opening(p.Pod.UID)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return []string{openingImage}, writeOpening(dir, all)
}

func writeOpening(dir string, all []route.Connection) error {
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, openingImage), text, 0o600)
}

func readOpening(dir string) (all []route.Connection, err error) {
	text, err := bounded.ReadFile(filepath.Join(dir, openingImage), maxOpeningSize)
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	return all, err
}

// ImageArrived keeps the connections in the image of SaveOpening from sending a SYN before ReleaseArrived. It ignores other images.
// A failure is only logged, because most handshakes succeed anyway.
func (b *Buffer) ImageArrived(p migrate.Plan, name, file string) {
	if name != openingImage {
		return
	}
	all, err := readOpening(filepath.Dir(file))
	if err == nil {
		err = b.Router.MuteSYNs(p.Pod.UID, all)
	}
	if err != nil {
		b.Log.Warn("could not delay the connections that a pod is opening; they may be reset", "pod", p.Pod.Name, "err", err)
	}
}

// unmuteSoon undoes ImageArrived in the background.
func (b *Buffer) unmuteSoon(p migrate.Plan) {
	if _, err := os.Stat(filepath.Join(b.Node.MoveDir(p.ID), "images", openingImage)); err != nil {
		return
	}
	b.Tasks.Go(func(ctx context.Context) {
		task.Sleep(ctx, muteAfterRelease)
		if err := b.Router.UnmuteSYNs(p.Pod.UID); err != nil && !errors.Is(err, route.ErrNoPod) {
			b.Log.Warn("could not resume the connections that a pod is opening; they wait for a minute", "pod", p.Pod.Name, "err", err)
		}
	})
}
