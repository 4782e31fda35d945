//go:build root

package replica

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/test/volatile"
)

// TestPowerCuts cuts a node's power while it receives a pod's standbys. Afterwards the node must have the files and memory of
// the last acknowledged standby. "make power" runs a thousand cuts.
func TestPowerCuts(t *testing.T) {
	cuts := volatile.CutsAsTold(t, 20)
	cuts.Size = checkpoint.Spare + 256<<20
	cuts.Begin = func(t *testing.T) func(*testing.T, string, *rand.Rand, []string, func(string)) {
		o := &original{host: nodetest.New(t, "ams"), rng: rand.New(rand.NewPCG(cuts.Seed, 0))}
		agreed := -1
		return func(t *testing.T, dir string, rng *rand.Rand, promised []string, promise func(string)) {
			if len(promised) > 0 {
				var err error
				agreed, err = strconv.Atoi(promised[len(promised)-1])
				require.NoError(t, err)
			}
			fra := withReplicas(nodetest.NewIn(t, "fra", dir))
			if agreed >= 0 {
				requireRestorable(t, fra, o.standby(t, agreed))
			}
			for n := range 1 + rng.IntN(3) {
				s := o.standby(t, agreed+1+n)
				_, err := fra.Checkpoints.Receive(t.Context(), bytes.NewReader(s.sent), func(checkpoint.Checkpoint) error { return nil })
				require.NoError(t, err)
				promise(s.name)
				if before := agreed + n; before >= 0 { // as the agent does once the new standby is committed
					require.NoError(t, fra.Checkpoints.Remove(strconv.Itoa(before)))
				}
				require.NoError(t, fra.Replicas.Advance(t.Context(), s.name))
				if rng.IntN(4) == 0 {
					compactNow(t, fra.Replicas, agenttest.PodWithVolume().UID)
				}
			}
		}
	}
	cuts.Run(t)
}

func requireRestorable(t *testing.T, h *testNode, s sentStandby) {
	t.Helper()
	p := agenttest.PodWithVolume()
	require.NoError(t, h.Checkpoints.Verify(t.Context(), s.name))
	require.NoError(t, h.Replicas.Advance(t.Context(), s.name))
	dirs, err := h.Replicas.dirs(p)
	require.NoError(t, err)
	require.Equal(t, s.files, contentOf(t, dirs), "standby %s", s.name)
	pages, err := store.Create(filepath.Join(t.TempDir(), "pages"), 0)
	require.NoError(t, err)
	defer pages.Close()
	require.NoError(t, h.Replicas.LoadMemory(t.Context(), p.UID, s.name, pages))
	require.NoError(t, pages.Seal(s.memory))
}

// compactNow compacts a replica's memory regardless of its size.
func compactNow(t *testing.T, r *Store, uid string) {
	t.Helper()
	pos, all, err := r.history(uid)
	require.NoError(t, err)
	if len(all) > 1 {
		require.NoError(t, r.compact(t.Context(), uid, pos.Chain, all))
	}
}

// contentOf describes the files in dirs, by path.
func contentOf(t *testing.T, dirs []driver.Dir) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, one := range dirs {
		require.NoError(t, fs.WalkDir(os.DirFS(one.Path), ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				all[one.Name+"/"+name] = "directory"
				return err
			}
			info, err := e.Info()
			require.NoError(t, err)
			content, err := os.ReadFile(filepath.Join(one.Path, name))
			all[one.Name+"/"+name] = fmt.Sprintf("%v %v %d %x", info.Mode(), info.ModTime().UnixNano(), len(content), sha256.Sum256(content))
			return err
		}))
	}
	return all
}

// An original is a pod that changes its files and memory at random. It records its standbys, which are named by number.
type original struct {
	host *nodetest.Node
	rng  *rand.Rand
	made []sentStandby

	files *filesync.Packer // for the current chain
	last  checkpoint.Checkpoint
	next  int
	pages [16][]byte
}

type sentStandby struct {
	name   string
	sent   []byte
	files  map[string]string
	memory batch.Sum
}

// standby returns standby n, and creates it if it is new. Some standbys start a new chain.
func (o *original) standby(t *testing.T, n int) sentStandby {
	t.Helper()
	if n < len(o.made) {
		return o.made[n]
	}
	p, s := agenttest.PodWithVolume(), sentStandby{name: strconv.Itoa(n)}
	if n == 0 || o.rng.IntN(6) == 0 {
		o.files, o.last, o.next = syncer(o.host).NewPacker(p), checkpoint.Checkpoint{}, 0
	}
	dirs, err := o.host.Driver.MakeDirs(p)
	require.NoError(t, err)
	d, err := o.host.Checkpoints.Draft(s.name, 0)
	require.NoError(t, err)
	for _, dir := range []string{storage.FilesDir, storage.MemoryDir} {
		require.NoError(t, os.Mkdir(filepath.Join(d.Dir, dir), 0o700))
	}
	s.memory = o.writeMemory(t, filepath.Join(d.Dir, storage.MemoryDir, strconv.Itoa(o.next/2)))
	for range 2 { // one generation while the pod runs, and one while it is frozen
		for range 4 {
			o.change(t, dirs[o.rng.IntN(len(dirs))].Path)
		}
		require.NoError(t, filesync.PackToFile(t.Context(), filepath.Join(d.Dir, storage.FilesDir, strconv.Itoa(o.next)), o.files.PackFrozen))
		o.next++
	}
	c := checkpoint.Checkpoint{Pod: p, Node: "ams", Standby: true, Since: o.last.Name, Taken: time.Unix(int64(n+1), 0), Pages: []byte("{}")}
	c.Trees, err = json.Marshal(o.files.Fingerprints())
	require.NoError(t, err)
	o.last, err = d.Commit(t.Context(), c)
	require.NoError(t, err)
	var sent bytes.Buffer
	require.NoError(t, o.host.Checkpoints.Send(t.Context(), s.name, &sent))
	s.sent, s.files = sent.Bytes(), contentOf(t, dirs)
	o.made = append(o.made, s)
	return s
}

func (o *original) noise(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(o.rng.Uint32())
	}
	return b
}

// change writes to, truncates, renames or removes one of a few files.
func (o *original) change(t *testing.T, dir string) {
	t.Helper()
	randomPath := func() string {
		return filepath.Join(dir, strconv.Itoa(o.rng.IntN(2)), strconv.Itoa(o.rng.IntN(2)))
	}
	path, other := randomPath(), randomPath()
	require.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.MkdirAll(filepath.Dir(other), 0o700)))
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	require.NoError(t, err)
	switch o.rng.IntN(8) {
	case 0:
		err = os.RemoveAll(filepath.Dir(path))
	case 1:
		err = f.Truncate(o.rng.Int64N(50_000))
	case 2, 3:
		err = os.Rename(path, other)
	default:
		_, err = f.WriteAt(o.noise(o.rng.IntN(40_000)), o.rng.Int64N(60_000))
	}
	require.NoError(t, errors.Join(err, f.Close()))
}

// writeMemory changes some pages, or all at the start of a chain, and writes them to a file. It returns the checksum of all
// pages.
func (o *original) writeMemory(t *testing.T, path string) (sum batch.Sum) {
	t.Helper()
	space, hasher := pager.Space{Container: "db", Pid: 1}, batch.NewHasher(1)
	var stream bytes.Buffer
	e, err := batch.NewEncoder(&stream, batch.EncoderOptions{Seed: 1})
	require.NoError(t, err)
	for i := range o.pages {
		at := uint64(i) * pager.PageSize
		if o.next == 0 || o.rng.IntN(4) == 0 {
			o.pages[i] = o.noise(pager.PageSize)
			require.NoError(t, e.Pages(pager.Run{Space: space, Start: at, Pages: 1}, pager.Slot(i+1), o.pages[i]))
		}
		sum.Add(hasher, hasher.Space(space), at, hasher.Page(o.pages[i]))
	}
	require.NoError(t, errors.Join(e.Sum(sum), e.Flush()))
	require.NoError(t, os.WriteFile(path, stream.Bytes(), 0o600))
	return sum
}
