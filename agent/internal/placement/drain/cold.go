package drain

import (
	"context"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/moves/coldmove"
	"github.com/drover-mesh/drover/state"
)

// ColdMover moves what has no process: stopped and completed pods, and volumes without a pod.
type ColdMover interface {
	InspectPod(ctx context.Context, p state.Pod) (coldmove.Info, error)
	VolumeSize(ctx context.Context, name string) (int64, error)
	MovePod(ctx context.Context, p state.Pod, node string) (bytes int64, err error)
	MoveVolume(ctx context.Context, name, node string) (bytes int64, err error)
}

func movesCold(v state.View) bool { return v.FeatureLevel() >= state.LevelPlacement }

// volumeOf returns the volume that a placeholder stands for.
func volumeOf(p state.Pod) (name string, ok bool) { return strings.CutPrefix(p.Name, api.VolumePrefix) }

// inspect finds out whether a pod needs a cold move. If its node does not answer, the move will report that.
func inspect(ctx context.Context, cold ColdMover, p state.Pod) coldmove.Info {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if name, ok := volumeOf(p); ok {
		bytes, _ := cold.VolumeSize(ctx, name)
		return coldmove.Info{Idle: true, Bytes: bytes}
	}
	info, err := cold.InspectPod(ctx, p)
	if err != nil {
		return coldmove.Info{Idle: p.Stopped}
	}
	return info
}

// includeCold makes a drain use cold moves for what is idle when its turn comes.
func (d *drain) includeCold(cold ColdMover) {
	move, check := d.move, d.check
	d.move = func(ctx context.Context, p state.Pod, target string, progress api.Progress) (api.Report, bool, error) {
		if !inspect(ctx, cold, p).Idle {
			return move(ctx, p, target, progress)
		}
		report, err := moveCold(ctx, cold, p, target, progress)
		return report, coldmove.RefusedByTarget(err), err
	}
	d.check = func(ctx context.Context, p state.Pod, target string) (api.Warnings, bool, error) {
		if check == nil || inspect(ctx, cold, p).Idle {
			return "", false, nil
		}
		return check(ctx, p, target)
	}
}

func moveCold(ctx context.Context, cold ColdMover, p state.Pod, target string, progress api.Progress) (r api.Report, err error) {
	progress.Started(api.Move{Pod: p.Name, From: p.Node, To: target})
	r, began := api.Report{Pod: p.Name, From: p.Node, To: target, Mode: api.ModeCold}, time.Now()
	if name, ok := volumeOf(p); ok {
		r.BytesSent, err = cold.MoveVolume(ctx, name, target)
	} else {
		r.BytesSent, err = cold.MovePod(ctx, p, target)
	}
	r.FilesBytes, r.TotalMS = r.BytesSent, api.Milliseconds(time.Since(began))
	return r, err
}
