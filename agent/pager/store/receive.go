package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Receive stores the stream from r until it ends. The same sender may continue with another stream. If a stream is cut off, the
// sender cannot know how much was applied, so the move must restart with a new store. Cancelling ctx does not interrupt a read:
// the caller must close r too.
//
// After an error the store can only be removed. A *FullError means that it ran out of space.
func (s *Store) Receive(ctx context.Context, r io.Reader) error {
	s.mu.Lock()
	if s.begun && (!s.ended || s.failed != nil) {
		s.mu.Unlock()
		return errors.New("a page store takes one stream after the other, and none after one that has failed")
	}
	s.begun, s.ended, s.frames = true, false, 0
	s.mu.Unlock()
	err := s.receive(ctx, r)
	if err != nil {
		err = fmt.Errorf("receiving memory pages: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended, s.failed = true, err
	s.changed.Broadcast()
	return err
}

// Replay is like Receive for a stream that others will follow. It skips writing the table files after each round.
func (s *Store) Replay(ctx context.Context, r io.Reader) error {
	s.replaying = true
	defer func() { s.replaying = false }()
	return s.Receive(ctx, r)
}

// Expect announces another stream, so that images wait for its content.
func (s *Store) Expect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun, s.ended, s.frames = false, false, 0
}

func (s *Store) receive(ctx context.Context, r io.Reader) error {
	d, err := batch.NewDecoder(r, math.MaxUint32-1) // the store checks its own limit, with a better error
	if err != nil {
		return err
	}
	defer d.Close()
	hasher, err := d.Hasher()
	if err != nil {
		return unexpected(err)
	}
	if s.slots.end > 0 && hasher != s.hasher {
		return fmt.Errorf("%w: it is of another sender than the one before", batch.ErrCorrupt)
	}
	s.hasher, s.zero = hasher, hasher.Zero()
	for ctx.Err() == nil {
		op, err := d.Next()
		if err == io.EOF { //nolint:errorlint // what the decoder returns is bare
			return nil
		}
		if err != nil {
			return err
		}
		if err := s.apply(op); err != nil {
			return err
		}
		s.progress(d.Frames())
	}
	return ctx.Err()
}

// unexpected converts io.EOF to io.ErrUnexpectedEOF.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// progress records the number of applied frames and wakes the images that wait for them.
func (s *Store) progress(frames uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if frames != s.frames {
		s.frames = frames
		s.changed.Broadcast()
	}
}

// await blocks until the given number of frames have been applied.
func (s *Store) await(frames uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.frames < frames && !s.ended {
		s.changed.Wait()
	}
	if s.frames < frames {
		return cmp.Or(s.failed, fmt.Errorf("the stream of memory pages ended after %d frames, and %d are needed", s.frames, frames))
	}
	return nil
}
