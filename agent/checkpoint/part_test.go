package checkpoint

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
)

var errCut = errors.New("the link is cut")

// crossing is a checkpoint of 8 chunks in transit between two stores.
type crossing struct {
	here, there *Store
	c           Checkpoint
	memory      []byte
}

func newCrossing(t *testing.T) *crossing {
	x := &crossing{memory: make([]byte, 8*chunkSize+17)}
	_, _ = rand.NewChaCha8([32]byte{1}).Read(x.memory)
	x.here, _ = made(t, "other")
	x.c = next(t, x.here, "first", "", x.memory)
	var err error
	x.there, err = Open(t.TempDir())
	require.NoError(t, err)
	return x
}

// file is where the memory arrives.
func (x *crossing) file() string {
	return filepath.Join(x.there.partDir(x.c.Name), "images", "main", "pages-1.img")
}

func (x *crossing) arrived(t *testing.T) Arrived {
	var told bytes.Buffer
	require.NoError(t, x.there.Describe(t.Context(), x.c.Name, x.c.Node, &told))
	arrived, err := x.here.Compare(x.c.Name, &told)
	require.NoError(t, err)
	return arrived
}

// send sends what hasn't arrived, over a link that is cut after that many bytes.
func (x *crossing) send(t *testing.T, arrived Arrived, carries int64) error {
	var sent bytes.Buffer
	require.NoError(t, x.here.SendRest(t.Context(), x.c.Name, arrived, &sent))
	var link io.Reader = &sent
	if int64(sent.Len()) > carries {
		link = io.MultiReader(io.LimitReader(&sent, carries), iotest.ErrReader(errCut))
	}
	_, err := x.there.Receive(t.Context(), link, func(Checkpoint) error { return nil })
	return err
}

func (x *crossing) requireOnly(t *testing.T, names ...string) {
	left, err := os.ReadDir(x.there.dir)
	require.NoError(t, err)
	require.Len(t, left, len(names))
	for _, name := range names {
		require.NoError(t, x.there.Verify(t.Context(), name))
	}
}

// Neither the link nor the process survives half of a checkpoint's transfer, nor of the next one, which shares little
// with it.
func TestACheckpointArrivesInParts(t *testing.T) {
	x := newCrossing(t)
	cross := func() {
		for _, chunks := range []int64{0, 3} {
			require.EqualValues(t, chunks*chunkSize, x.arrived(t).Size())
			require.ErrorIs(t, x.send(t, x.arrived(t), 7*chunkSize/2), errCut)
			require.Less(t, x.there.Lacks(x.c), x.c.Size()-(chunks+3)*chunkSize)
			var err error
			x.there, err = Open(x.there.dir)
			require.NoError(t, err)
			_, err = x.there.Get(x.c.Name)
			require.ErrorIs(t, err, ErrNotFound)
		}
		require.NoError(t, x.send(t, x.arrived(t), 5*chunkSize/2))
		require.NoError(t, x.send(t, x.arrived(t), block), "its sender hasn't heard that it has come")
	}
	cross()
	_, _ = rand.NewChaCha8([32]byte{2}).Read(x.memory[:7*chunkSize])
	x.c = next(t, x.here, "second", "first", x.memory)
	cross()
	x.requireOnly(t, "first", "second")
}

// A power loss may drop data that was written to a part.
func TestOfAPartOnlyWhatIsRightCounts(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(file string) error
		chunks int64
	}{
		"it is shorter": {func(file string) error { return os.Truncate(file, 2*chunkSize+1) }, 2},
		"it has zeros": {func(file string) error {
			return errors.Join(os.Truncate(file, 2*chunkSize-1), os.Truncate(file, 9*chunkSize))
		}, 1},
		"it has a hole": {func(file string) error {
			data, err := os.ReadFile(file)
			clear(data[3*chunkSize:][:block])
			return errors.Join(err, os.WriteFile(file, data, 0o600))
		}, 3},
		"it is gone":         {os.Remove, 0},
		"its record is torn": {func(file string) error { return os.Truncate(filepath.Join(file, "../../..", record), 9) }, 0},
		"it has more files":  {func(file string) error { return os.WriteFile(file+".new", nil, 0o600) }, 5},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCrossing(t)
			require.ErrorIs(t, x.send(t, nil, 11*chunkSize/2), errCut)
			require.NoError(t, c.damage(x.file()))
			var err error
			x.there, err = Open(x.there.dir)
			require.NoError(t, err)
			arrived := x.arrived(t)
			require.Equal(t, c.chunks*chunkSize, arrived.Size())
			require.NoError(t, x.send(t, arrived, x.c.Size()-arrived.Size()+chunkSize/2))
			x.requireOnly(t, "first")
		})
	}
}

func TestAPartThatChangesAfterItWasComparedIsRemoved(t *testing.T) {
	x := newCrossing(t)
	require.ErrorIs(t, x.send(t, nil, 4*chunkSize), errCut)
	arrived := x.arrived(t)
	require.NoError(t, os.WriteFile(x.file(), make([]byte, 4*chunkSize), 0o600))
	require.ErrorContains(t, x.send(t, arrived, 9*chunkSize), "damaged")
	x.requireOnly(t)
}

func TestAPartIsItsSendersAndWaitsUntilItIsDropped(t *testing.T) {
	x := newCrossing(t)
	require.ErrorIs(t, x.send(t, nil, 2*chunkSize), errCut)
	var told bytes.Buffer
	require.NoError(t, x.there.Describe(t.Context(), x.c.Name, "eve", &told))
	require.Zero(t, told.Len())

	require.NoError(t, x.there.DropParts(func(Checkpoint, time.Duration) bool { return false }))
	require.FileExists(t, x.file())
	require.NoError(t, x.there.DropParts(func(of Checkpoint, waits time.Duration) bool { return of.Name == x.c.Name && waits < time.Hour }))
	x.requireOnly(t)
	require.Zero(t, x.arrived(t).Size())
}
