package store

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

const mib = 1 << 20

// source writes a stream to a store, as the other end of a move does.
type source struct {
	*batch.Encoder
	t     testing.TB
	store *Store
	conn  net.Conn
	done  chan error // what Receive returned
}

func newStore(t testing.TB, limit int64) *Store {
	t.Helper()
	s, err := Create(filepath.Join(t.TempDir(), "store"), limit)
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

const seed = 42

func feed(t testing.TB, s *Store) *source {
	t.Helper()
	near, far := net.Pipe()
	e, err := batch.NewEncoder(near, batch.EncoderOptions{Seed: seed})
	require.NoError(t, err)
	src := &source{Encoder: e, t: t, store: s, conn: near, done: make(chan error, 1)}
	go func() {
		src.done <- s.Receive(context.Background(), far)
		far.Close()
	}()
	t.Cleanup(func() { near.Close() })
	return src
}

// sync waits until the store has all that was written.
func (s *source) sync() {
	s.t.Helper()
	require.NoError(s.t, s.Flush())
	require.NoError(s.t, s.store.await(s.Frames()))
}

// end ends the stream cleanly and returns the result of Receive.
func (s *source) end() error {
	require.NoError(s.t, s.Flush())
	require.NoError(s.t, s.conn.Close())
	return <-s.done
}

func page(fill byte) []byte { return bytes.Repeat([]byte{fill}, pager.PageSize) }

var (
	web = pager.Space{Container: "web", Pid: 1}
	db  = pager.Space{Container: "db", Pid: 7}
)

func run(s pager.Space, addr uint64, pages int) pager.Run {
	return pager.Run{Space: s, Start: addr, Pages: pages}
}

// total adds up entries.
type total struct {
	batch.Sum
	batch.Hasher
}

func newTotal() *total { return &total{Hasher: batch.NewHasher(seed)} }

func (s *total) page(space pager.Space, addr uint64, content []byte) *total {
	s.Add(s.Hasher, s.Space(space), addr, s.Page(content))
	return s
}

func sealed(t testing.TB, s *Store, sum batch.Sum) *Sealed {
	t.Helper()
	require.NoError(t, s.Seal(sum))
	return open(t, s.dir)
}

func open(t testing.TB, dir string) *Sealed {
	t.Helper()
	o, err := Open(dir)
	require.NoError(t, err)
	t.Cleanup(func() { o.Close() })
	return o
}

func TestKeepsWhatArrives(t *testing.T) {
	s := newStore(t, mib)
	src := feed(t, s)
	require.NoError(t, src.Pages(run(web, 0x1000, 2), 1, append(page('a'), page('b')...)))
	require.NoError(t, src.Refs(run(db, 0x7000, 1), 2))
	require.NoError(t, src.Zeros(run(db, 0x8000, 1)))
	require.NoError(t, src.Pages(run(db, 0x10000, 1), 3, page('c')))
	require.NoError(t, src.Freed(run(db, 0x10000, 1)))
	src.sync()
	sum := newTotal().page(web, 0x1000, page('a')).page(web, 0x2000, page('b')).page(db, 0x7000, page('b')).page(db, 0x8000, page(0)).Sum
	require.NoError(t, src.Sum(sum))
	require.NoError(t, src.end())

	o := sealed(t, s, sum)
	require.Equal(t, []pager.Space{db, web}, o.Spaces())
	v := o.View(web)
	slot, ok := v.Lookup(0x2000)
	require.True(t, ok)
	require.Equal(t, page('b'), read(t, o, slot))
	_, ok = v.Lookup(0x3000)
	require.False(t, ok)
	piece, ok := v.Next(0, 64)
	require.True(t, ok)
	require.Equal(t, Piece{Start: 0x1000, Slot: 1, Pages: 2}, piece)
	slot, ok = o.View(db).Lookup(0x7000)
	require.True(t, ok)
	require.Equal(t, page('b'), read(t, o, slot))
	_, ok = o.View(db).Lookup(0x8000)
	require.False(t, ok, "zeros are what an unknown page is")
	require.Equal(t, 1, o.View(db).Left())
	_, ok = o.View(pager.Space{Container: "none"}).Lookup(0x1000)
	require.False(t, ok)
}

func TestImageTakesPagesFromTheStore(t *testing.T) {
	s := newStore(t, mib)
	src := feed(t, s)
	content := make([]byte, 10*pager.PageSize)
	rng := rand.NewChaCha8([32]byte{1})
	rng.Read(content)

	var image bytes.Buffer
	e, err := batch.NewEncoder(&image, batch.EncoderOptions{Seed: seed})
	require.NoError(t, err)
	require.NoError(t, e.Data(content[:pager.PageSize]))
	require.NoError(t, e.After(1))
	require.NoError(t, e.Same(5, 8))
	require.NoError(t, e.Data(content[9*pager.PageSize:]))
	require.NoError(t, e.End(int64(len(content)), sha(content)))
	require.NoError(t, e.Flush())

	got, done := make(chan []byte, 1), make(chan error, 1)
	go func() {
		var w bytes.Buffer
		_, _, err := s.Image(io.MultiReader(&image), &w)
		got <- w.Bytes()
		done <- err
	}()
	require.NoError(t, src.Pages(run(web, 0x1000, 8), 5, content[pager.PageSize:9*pager.PageSize]))
	src.sync()
	require.True(t, bytes.Equal(content, <-got))
	require.NoError(t, <-done)
}

func sha(b []byte) [32]byte { return sha256.Sum256(b) }

// read returns the content of a slot.
func read(t testing.TB, s *Sealed, slot pager.Slot) []byte {
	t.Helper()
	content := make([]byte, pager.PageSize)
	require.NoError(t, s.Read(slot, content))
	return content
}
