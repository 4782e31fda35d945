package sharing

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/drover-mesh/drover/state"
)

// A Point is where the moves of pods that share volumes wait for each other.
type Point int

// The points, in order. The first three are on the source.
const (
	// Frozen comes before any dump, which records the sizes of open files.
	Frozen Point = iota + 1
	// Dumped comes before the last files are packed, because CRIU links deleted files into the volume.
	Dumped
	// Packed comes before any CRIU exits, which removes those links.
	Packed
	// Received comes before any restore, which opens files that another pod's move brings.
	Received
	// Restored comes before any pod resumes. Until then it could take another's file lock, and all can still go back.
	Restored
)

// Meet notes that a move has reached a point, and waits for the others. It returns at once if the pod shares nothing.
func (s *Volumes) Meet(ctx context.Context, move string, at Point) error {
	if !s.grouped(move) {
		return nil
	}
	s.note(move, at)
	return s.Await(ctx, move, at)
}

func (s *Volumes) grouped(move string) bool {
	if s == nil {
		return false
	}
	g, _ := s.State.View().Migration(move)
	return g.Group != ""
}

func (s *Volumes) note(move string, at Point) {
	defer s.changed.Notify()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reached == nil {
		s.reached = map[string]Point{}
	}
	maps.DeleteFunc(s.reached, func(id string, _ Point) bool {
		g, _ := s.State.View().Migration(id)
		return !g.Phase.Open()
	})
	s.reached[move] = at
}

// Await waits until the other moves have reached a point. One that fails says so in the committed state, which also works across a
// restart of the agent.
func (s *Volumes) Await(ctx context.Context, move string, at Point) error {
	if !s.grouped(move) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	committed, noted := s.State.Watch(ctx), s.changed.Watch(ctx)
	for {
		behind, err := s.behind(move, at)
		if behind == "" {
			return err
		}
		select {
		case <-committed:
		case <-noted:
		case <-ctx.Done():
			return fmt.Errorf("waiting for pod %s, which shares a volume: %w", behind, context.Cause(ctx))
		}
	}
}

// behind returns a pod that the move has to wait for, or "".
func (s *Volumes) behind(move string, at Point) (pod string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.State.View()
	own, _ := v.Migration(move)
	if own.Phase == state.Aborted {
		return "", errors.New(own.Reason)
	}
	for _, other := range v.MovingWith(own) {
		switch {
		case own.NoReturn: // an earlier agent has resumed one of them
		case other.Returning != nil:
			return "", fmt.Errorf("pod %s shares a volume with it, and goes back: %s", other.Pod, other.Returning.Reason)
		case s.reached[other.ID] < at:
			pod = other.Pod
		}
	}
	return pod, nil
}
