//go:build root

package volatile

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// TestPowerCuts has a node's store work at random, and takes its power in between, CUTS times. Afterwards all that it had acknowledged is
// there, and all that is there is whole. make power cuts it a thousand times.
func TestPowerCuts(t *testing.T) {
	cuts := CutsAsTold(t, 40)
	cuts.Begin = newKeeper
	cuts.Run(t)
}

// A keeper works with a store, and knows in which states each thing in it may be found.
type keeper struct {
	other *volumes.Store // of another node, which has all layers
	tars  [][]byte       // of images
	loose []state.Digest // layers that belong to no image

	// After a promise each thing is in one of these states: one, unless it is being changed. Promises are numbers of entries.
	may []map[string][]string

	layers      *volumes.Store
	checkpoints *checkpoint.Store
	promise     func(string)
}

func newKeeper(t *testing.T) func(*testing.T, string, *rand.Rand, []string, func(string)) {
	k := &keeper{}
	var err error
	k.other, err = volumes.OpenStore(t.TempDir())
	require.NoError(t, err)
	for i := range 7 {
		tar := layerTar(t, fmt.Sprint("content ", i))
		images, err := k.other.Load(t.Context(), volumes.LoadOptions{Name: fmt.Sprint("image", i)}, bytes.NewReader(tar))
		require.NoError(t, err)
		if i < 4 {
			k.tars = append(k.tars, tar)
		} else {
			k.loose = append(k.loose, images[0].Layers...)
		}
	}
	return k.live
}

// The things: images and checkpoints by name, layers by digest, root file systems of pods.
func (k *keeper) things() (all []string) {
	for i := range 3 {
		all = append(all, fmt.Sprint("image i", i), fmt.Sprint("checkpoint c", i), fmt.Sprint("pod p", i), "layer "+string(k.loose[i]))
	}
	return all
}

// live finds the store as the last loss of power has left it, and works with it.
func (k *keeper) live(t *testing.T, dir string, chance *rand.Rand, promised []string, promise func(string)) {
	var err error
	k.layers, err = volumes.OpenStore(filepath.Join(dir, "volumes"))
	require.NoError(t, err)
	k.checkpoints, err = checkpoint.Open(filepath.Join(dir, "checkpoints"))
	require.NoError(t, err)
	may := map[string][]string{}
	if len(promised) > 0 {
		n, err := strconv.Atoi(promised[len(promised)-1])
		require.NoError(t, err)
		may = k.may[n]
	} else if len(k.may) > 0 {
		may = k.may[0] // the power was lost again before anything was done
	}
	now := map[string][]string{"damaged": may["damaged"]}
	for _, thing := range k.things() {
		found := k.find(t, dir, thing)
		now[thing] = []string{found}
		if allowed, known := may[thing]; known {
			require.Contains(t, allowed, found, thing)
		}
	}
	k.may, k.promise = []map[string][]string{now}, promise
	k.scrub(t, now["damaged"])
	k.allow("damaged")
	for range 1 + chance.IntN(5) {
		k.work(t, dir, chance)
	}
}

// find says in which state a thing is, "" if it isn't there.
func (k *keeper) find(t *testing.T, dir, thing string) string {
	t.Helper()
	kind, name, _ := strings.Cut(thing, " ")
	switch kind {
	case "image":
		image, err := k.layers.Image(name)
		if errors.Is(err, volumes.ErrNotFound) {
			return ""
		}
		require.NoError(t, err)
		for _, l := range image.Layers {
			require.True(t, k.layers.Has(l), "a layer of %s", thing)
		}
		return string(image.Digest)
	case "layer":
		if k.layers.Has(state.Digest(name)) {
			return "here"
		}
		return ""
	case "checkpoint":
		c, err := k.checkpoints.Get(name)
		if errors.Is(err, checkpoint.ErrNotFound) {
			return ""
		}
		require.NoError(t, err)
		return string(c.Files[0].Digest)
	default:
		lowers, err := os.ReadFile(filepath.Join(dir, "volumes/pods", name, "lowers.json"))
		if errors.Is(err, os.ErrNotExist) {
			return ""
		}
		require.NoError(t, err)
		return string(lowers)
	}
}

// scrub reads all that is there. Only what was damaged on purpose may be, and that can be mended.
func (k *keeper) scrub(t *testing.T, damaged []string) {
	t.Helper()
	layers, err := k.layers.Layers()
	require.NoError(t, err)
	for _, l := range layers {
		_, err := k.layers.Verify(t.Context(), l)
		if err != nil && slices.Contains(damaged, string(l)) {
			require.NoError(t, k.layers.Mend(t.Context(), l, nil))
			_, err = k.layers.Verify(t.Context(), l)
		}
		require.NoError(t, err)
	}
	names, err := k.checkpoints.Names()
	require.NoError(t, err)
	for _, name := range names {
		require.NoError(t, k.checkpoints.Verify(t.Context(), name))
	}
}

// allow promises that from now on a thing is in one of some states.
func (k *keeper) allow(thing string, states ...string) {
	next := maps.Clone(k.may[len(k.may)-1])
	next[thing] = states
	k.may = append(k.may, next)
	k.promise(strconv.Itoa(len(k.may) - 1))
}

// change has do bring a thing into another state: until it is done either may be found, afterwards only the new one.
func (k *keeper) change(t *testing.T, thing, to string, do func() error) {
	t.Helper()
	k.allow(thing, k.state(thing), to)
	require.NoError(t, do(), "%s to %q", thing, to)
	k.allow(thing, to)
}

func (k *keeper) state(thing string) string { return k.may[len(k.may)-1][thing][0] }

// work does one thing.
func (k *keeper) work(t *testing.T, dir string, chance *rand.Rand) {
	thing := k.things()[chance.IntN(len(k.things()))]
	kind, name, _ := strings.Cut(thing, " ")
	there := k.state(thing) != ""
	switch kind {
	case "image":
		if there && chance.IntN(2) == 0 {
			k.removeImage(t, thing, name)
			return
		}
		tar := k.tars[chance.IntN(len(k.tars))]
		k.change(t, thing, digestOf(tar), func() error {
			_, err := k.layers.Load(t.Context(), volumes.LoadOptions{Name: name}, bytes.NewReader(tar))
			return err
		})
	case "layer":
		layer := state.Digest(name)
		switch {
		case !there:
			k.change(t, thing, "here", func() error { return k.bring(t.Context(), layer) })
		case chance.IntN(2) == 0:
			k.change(t, thing, "", func() error { return k.collect(dir, layer) })
		default:
			k.damage(t, dir, layer)
		}
	case "checkpoint":
		if there {
			k.change(t, thing, "", func() error { return k.checkpoints.Remove(name) })
			return
		}
		content := []byte(strings.Repeat(fmt.Sprintln(name, chance.Uint64()), 1+chance.IntN(10000)))
		k.change(t, thing, digestOf(content), func() error { return k.checkpoint(t.Context(), name, content) })
	case "pod":
		image := k.state(fmt.Sprint("image i", chance.IntN(3)))
		switch {
		case there:
			k.change(t, thing, "", func() error { return k.layers.RemoveRoot(name) })
		case image != "":
			k.change(t, thing, fmt.Sprintf("[%q]", image), func() error {
				_, err := k.layers.Prepare(t.Context(), name, []state.Digest{state.Digest(image)})
				return err
			})
		}
	}
}

func digestOf(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// removeImage removes a name, unless a pod needs it.
func (k *keeper) removeImage(t *testing.T, thing, name string) {
	t.Helper()
	was := k.state(thing)
	k.allow(thing, was, "")
	_, err := k.layers.Remove(name)
	if errors.Is(err, volumes.ErrInUse) {
		k.allow(thing, was)
		return
	}
	require.NoError(t, err)
	k.allow(thing, "")
}

// bring gets a layer from another node.
func (k *keeper) bring(ctx context.Context, layer state.Digest) error {
	r, w := io.Pipe()
	go func() { w.CloseWithError(k.other.Export(ctx, layer, w)) }()
	defer r.Close()
	return k.layers.Import(ctx, layer, r)
}

// collect has nobody need a layer for long, and removes it.
func (k *keeper) collect(dir string, layer state.Digest) error {
	long := time.Now().Add(-12 * time.Hour)
	packed := filepath.Join(dir, "volumes/blobs/sha256", filepath.Base(layerDir(dir, layer))+".tar.zst")
	if err := os.Chtimes(packed, long, long); err != nil {
		return err
	}
	unused, err := k.layers.Unused()
	for _, u := range unused {
		if u.Layer == layer {
			err = errors.Join(err, k.layers.RemoveUnused(u))
		}
	}
	return err
}

// damage does to a layer what a disk may do, and mends it.
func (k *keeper) damage(t *testing.T, dir string, layer state.Digest) {
	t.Helper()
	k.allow("damaged", string(layer))
	require.NoError(t, os.WriteFile(filepath.Join(layerDir(dir, layer), "etc/name"), []byte("lost"), 0o600))
	_, err := k.layers.Verify(t.Context(), layer)
	require.ErrorIs(t, err, volumes.ErrCorrupt)
	require.NoError(t, k.layers.Mend(t.Context(), layer, nil))
	k.allow("damaged")
}

// checkpoint makes one of a file.
func (k *keeper) checkpoint(ctx context.Context, name string, content []byte) error {
	d, err := k.checkpoints.Draft(name, -1<<30) // the disk is smaller than what checkpoints leave to others
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(d.Dir, "pages"), content, 0o600); err != nil {
		return err
	}
	_, err = d.Commit(ctx, checkpoint.Checkpoint{Taken: time.Now()})
	return err
}
