// Package sharing keeps the files of a volume consistent while several pods of this node use it. Only the pod that holds the volume
// sends it (see [state.Pod.Borrowed]), so that pod has to know of the others, and their moves have to keep in step.
package sharing

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// State is the mesh's committed state.
type State interface {
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
}

// Volumes knows who uses the volumes of this node. A nil *Volumes knows of no sharing.
type Volumes struct {
	State   State
	Cgroups process.Cgroups

	mu      sync.Mutex
	reached map[string]Point // by move
	changed task.Signal
}

// WithBorrowed returns a pod for which the driver also lists the directories of its borrowed volumes.
func WithBorrowed(p state.Pod) state.Pod {
	p.Borrowed = nil
	return p
}

// others returns the other pods of p's node that use a volume which p holds, and that match.
func (s *Volumes) others(p state.Pod, match func(v state.View, other state.Pod, volume string) bool) (pods []state.Pod) {
	if s == nil {
		return nil
	}
	v := s.State.View()
	for _, volume := range p.HeldVolumes() {
		for _, user := range v.VolumeUsers(volume) {
			known := slices.ContainsFunc(pods, func(q state.Pod) bool { return q.UID == user.UID })
			if !known && user.UID != p.UID && user.Node == p.Node && match(v, user, volume) {
				pods = append(pods, user)
			}
		}
	}
	return pods
}

// Borrowers returns the running pods that borrow a volume from p.
func (s *Volumes) Borrowers(p state.Pod) []state.Pod {
	return s.others(p, func(v state.View, other state.Pod, _ string) bool { return !v.Idle(other) })
}

// Writers returns the other pods that may be writing a volume of p.
func (s *Volumes) Writers(p state.Pod) []state.Pod {
	return s.others(p, func(v state.View, other state.Pod, volume string) bool {
		return v.Writes(other, volume) && (!v.Idle(other) || s.hasProcesses(other))
	})
}

func (s *Volumes) hasProcesses(p state.Pod) bool { return len(process.IDs(s.Cgroups, p)) > 0 }

// CheckLeftBehind fails while a pod that would not move along with p's volumes still has processes.
func (s *Volumes) CheckLeftBehind(p state.Pod) error {
	ending := s.others(p, func(v state.View, other state.Pod, _ string) bool { return v.Idle(other) && s.hasProcesses(other) })
	if len(ending) > 0 {
		return fmt.Errorf("pod %s shares a volume with %s, and is still stopping", ending[0].Name, p.Name)
	}
	return nil
}

// CheckSoleWriter fails unless a checkpoint, which freezes only p, would have all its volumes as they were at one moment.
func (s *Volumes) CheckSoleWriter(p state.Pod) error {
	if writers := s.Writers(WithBorrowed(p)); len(writers) > 0 {
		return fmt.Errorf("pod %s can write one of its volumes too: stop that pod first", writers[0].Name)
	}
	if len(p.Borrowed) > 0 {
		v := s.State.View()
		volume, _ := v.Volume(p.Borrowed[0])
		holder, _ := v.PodByUID(volume.Pod)
		return fmt.Errorf("pod %s holds its volume %s, so only a checkpoint of that pod has the files: see drover volume ls", holder.Name, volume.Name)
	}
	return nil
}

func (s *Volumes) sharers(p state.Pod) []state.Pod {
	if s == nil {
		return nil
	}
	return s.State.View().Sharers(p)
}

// StopHint completes the error for a pod without processes, if it keeps others from moving.
func (s *Volumes) StopHint(p state.Pod) string {
	if len(s.sharers(p)) == 0 {
		return ""
	}
	return "; after drover pod stop " + p.Name + ", the pods that share its volumes can move without it"
}
