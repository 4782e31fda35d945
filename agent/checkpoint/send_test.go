package checkpoint

import (
	"bufio"
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// next creates a checkpoint with that memory, based on another one.
func next(t *testing.T, s *Store, name, since string, memory []byte) Checkpoint {
	d, err := s.Draft(name, 0)
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Join(d.Dir, "images", "main"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(d.Dir, "images", "main", "pages-1.img"), memory, 0o600))
	c, err := d.Commit(t.Context(), Checkpoint{Pod: state.Pod{Name: "redis", Manifest: []byte("{}"), Containers: []state.Container{{Name: "main", Config: []byte("{}")}}}, Taken: time.Unix(1, 0).UTC(), Since: since})
	require.NoError(t, err)
	return c
}

// Only changed data is sent, even if unchanged data has moved, and the result equals the original.
func TestOnlyChangesAreSent(t *testing.T) {
	here, _ := made(t, "other")
	there, err := Open(t.TempDir())
	require.NoError(t, err)
	random := rand.NewChaCha8([32]byte{1})
	memory := make([]byte, 300*block+17)
	_, _ = random.Read(memory)
	first := next(t, here, "first", "", memory)
	changed := append(bytes.Repeat([]byte{7}, block), memory...) // everything has shifted by a page
	changed[100*block]++
	second := next(t, here, "second", "first", changed)

	send := func(c Checkpoint) int {
		var sent bytes.Buffer
		require.NoError(t, here.Send(t.Context(), c.Name, &sent))
		size := sent.Len()
		got, err := there.Receive(t.Context(), &sent, func(c Checkpoint) error { return nil })
		require.NoError(t, err)
		require.Equal(t, c, got)
		require.NoError(t, there.Verify(t.Context(), c.Name))
		return size
	}
	require.Greater(t, send(first), len(memory))
	require.Less(t, send(second), 4*block)
	require.NoError(t, there.Remove("first"))
	require.NoError(t, there.Verify(t.Context(), "second"), "it has all of its own")
}

// After a checkpoint with pages is sent, its images stay as the base for the next one.
func TestSpentCheckpoint(t *testing.T) {
	here, _ := made(t, "other")
	there, err := Open(t.TempDir())
	require.NoError(t, err)
	images := make([]byte, 100*block)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(images)
	send := func(name, since string) int {
		d, err := here.Draft(name, 0)
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(filepath.Join(d.Dir, "images", "main"), 0o700))
		require.NoError(t, os.Mkdir(filepath.Join(d.Dir, "memory"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(d.Dir, "images", "main", "pages-1.img"), images, 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(d.Dir, "memory", "0"), []byte("always the same"), 0o600))
		_, err = d.Commit(t.Context(), Checkpoint{Pod: state.Pod{Name: "redis"}, Standby: true, Pages: []byte("{}"), Since: since})
		require.NoError(t, err)
		var sent bytes.Buffer
		require.NoError(t, here.Send(t.Context(), name, &sent))
		size := sent.Len()
		_, err = there.Receive(t.Context(), &sent, func(Checkpoint) error { return nil })
		require.NoError(t, err)
		require.NoError(t, there.Verify(t.Context(), name))
		require.NoError(t, here.Spend(name))
		require.NoError(t, here.Verify(t.Context(), name))
		require.NoDirExists(t, filepath.Join(here.Dir(name), "memory"))
		return size
	}
	require.Greater(t, send("one", ""), len(images))
	require.Less(t, send("two", "one"), block)
}

func TestWhatCantBeReceivedLeavesNothing(t *testing.T) {
	here, _ := made(t, "noon")
	there, err := Open(t.TempDir())
	require.NoError(t, err)
	var sent bytes.Buffer
	require.NoError(t, here.Send(t.Context(), "noon", &sent))
	refusal := errors.New("it is not wanted")
	_, err = there.Receive(t.Context(), bytes.NewReader(sent.Bytes()), func(Checkpoint) error { return refusal })
	require.ErrorIs(t, err, refusal)
	for n := range sent.Len() {
		_, err = there.Receive(t.Context(), bytes.NewReader(sent.Bytes()[:n]), func(Checkpoint) error { return nil })
		require.Error(t, err, "%d of %d bytes", n, sent.Len())
	}
	left, err := os.ReadDir(there.dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

// FuzzReceive checks that no input writes outside the store, or leaves an incomplete checkpoint.
func FuzzReceive(f *testing.F) {
	f.Add([]byte{0, 0}, []byte{opData, 1, 'x', opEnd})
	f.Fuzz(func(t *testing.T, head, operations []byte) {
		s, err := Open(t.TempDir())
		require.NoError(t, err)
		if c, err := s.Receive(t.Context(), bytes.NewReader(append(head, operations...)), func(Checkpoint) error { return nil }); err == nil {
			require.NoError(t, s.Verify(t.Context(), c.Name))
		}
		r := receiving{bufio.NewReader(bytes.NewReader(operations))}
		_ = r.file(&bytes.Buffer{}, nil)
	})
}
