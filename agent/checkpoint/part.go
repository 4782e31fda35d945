package checkpoint

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
)

// partSuffix ends the directory of a checkpoint that is being received, or was until its stream broke. That is a part: the record, which came first,
// and the beginnings of files. None of it is synced, so none of it counts before the sender has compared it.
const partSuffix = "+part" + draftSuffix

// part is what waits for the rest of a checkpoint.
type part struct {
	of    Checkpoint
	since time.Time
}

func (s *Store) partDir(name string) string { return s.Dir(name) + partSuffix }

// adopt says whether a directory that an earlier process has left is a part, which goes on waiting then.
func (s *Store) adopt(dir string) bool {
	if !strings.HasSuffix(dir, partSuffix) {
		return false
	}
	c, err := read(dir)
	if err != nil || s.partDir(c.Name) != dir {
		return false
	}
	s.parts[c.Name] = part{c, time.Now()}
	return true
}

// Arrived is how many bytes another store has of the files of a checkpoint, from their beginnings on, by their paths.
type Arrived map[string]int64

// Size is how many there are in all.
func (a Arrived) Size() (n int64) {
	for _, size := range a {
		n += size
	}
	return n
}

// chunkSize is how many bytes of a file are compared at a time: up to so many of those that have arrived are sent again.
const chunkSize = 1 << 20

// chunk is what a file has from somewhere on. That two which differ have the same hash is noticed, as of [blocks].
type chunk struct {
	Path string `json:"path"`
	At   int64  `json:"at"`
	Hash uint64 `json:"hash"`
}

// readChunk returns one of a file in a directory, and its size. That is 0 if there is none.
func readChunk(dir, path string, at int64, buf []byte) (chunk, int64, error) {
	f, err := os.Open(filepath.Join(dir, filepath.FromSlash(path)))
	if errors.Is(err, fs.ErrNotExist) {
		return chunk{}, 0, nil
	}
	if err != nil {
		return chunk{}, 0, err
	}
	defer f.Close()
	n, err := f.ReadAt(buf, at)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return chunk{path, at, xxh3.Hash(buf[:n])}, int64(n), err
}

// here finds what there is of a checkpoint, be it all.
func (s *Store) here(name string) (c Checkpoint, dir string) {
	if c, err := s.Get(name); err == nil {
		return c, s.Dir(name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.parts[name].of, s.partDir(name)
}

// Lacks is how many bytes a checkpoint that is to be received takes beside those that have arrived.
func (s *Store) Lacks(c Checkpoint) int64 {
	n := c.Size()
	there, dir := s.here(c.Name)
	for _, f := range there.Files {
		if info, err := os.Stat(filepath.Join(dir, filepath.FromSlash(f.Path))); err == nil {
			n -= info.Size()
		}
	}
	return max(n, 0)
}

// Describe reads what has arrived of a checkpoint that a node has made, and writes that for its Compare.
func (s *Store) Describe(ctx context.Context, name, node string, w io.Writer) error {
	c, dir := s.here(name)
	if c.Node != node {
		return nil
	}
	out, buf := json.NewEncoder(w), make([]byte, chunkSize)
	for _, f := range c.Files {
		for at := int64(0); at < f.Size; at += chunkSize {
			one, size, err := readChunk(dir, f.Path, at, buf)
			if err = cmp.Or(err, ctx.Err()); err == nil && size > 0 {
				err = out.Encode(one)
			}
			if err != nil {
				return fmt.Errorf("describing what has arrived of checkpoint %s: %w", name, err)
			}
			if size < chunkSize {
				break
			}
		}
	}
	return nil
}

// Compare finds out of what another store's Describe has written how much of a checkpoint needn't be sent again: of each file what comes before the
// first chunk that is missing there, or differs.
func (s *Store) Compare(name string, r io.Reader) (Arrived, error) {
	c, err := s.Get(name)
	if err != nil {
		return nil, err
	}
	arrived := Arrived{}
	for _, f := range c.Files {
		arrived[f.Path] = 0
	}
	for in, buf := json.NewDecoder(r), make([]byte, chunkSize); ; {
		var theirs chunk
		if err := in.Decode(&theirs); errors.Is(err, io.EOF) {
			return arrived, nil
		} else if err != nil {
			return nil, fmt.Errorf("reading what has arrived of checkpoint %s: %w", name, err)
		}
		if at, ok := arrived[theirs.Path]; !ok || at != theirs.At {
			continue
		}
		ours, size, err := readChunk(s.Dir(name), theirs.Path, theirs.At, buf)
		if err != nil {
			return nil, fmt.Errorf("comparing what has arrived of checkpoint %s: %w", name, err)
		}
		if ours == theirs {
			arrived[theirs.Path] += size
		}
	}
}

// resume begins the draft of a checkpoint that is received. Of its part the files stay of which something has arrived.
func (s *Store) resume(c Checkpoint, arrived Arrived) (*Draft, error) {
	text, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	d, err := s.reserve(c.Name, s.partDir(c.Name), s.Lacks(c))
	if err != nil {
		return nil, err
	}
	path := filepath.Join(d.Dir, record)
	if before, _ := os.ReadFile(path); bytes.Equal(before, text) { // a part whose record can't be read is none
		err = filepath.WalkDir(d.Dir, func(file string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() || file == path || arrived[strings.TrimPrefix(file, d.Dir+"/")] > 0 {
				return err
			}
			return os.Remove(file)
		})
	} else {
		err = errors.Join(os.RemoveAll(d.Dir), os.Mkdir(d.Dir, 0o700), os.WriteFile(path, text, 0o600))
	}
	if err != nil {
		return nil, errors.Join(err, d.Discard())
	}
	return d, nil
}

// leave ends the draft of a checkpoint whose stream has broken, and keeps it as a part.
func (d *Draft) leave(c Checkpoint) {
	d.store.mu.Lock()
	d.store.parts[d.name] = part{c, time.Now()}
	d.store.mu.Unlock()
	d.end()
}

// DropParts removes the parts of which useless says so. It is told for how long one has been waiting, since the store was opened at most.
func (s *Store) DropParts(useless func(of Checkpoint, waits time.Duration) bool) error {
	s.mu.Lock()
	all := maps.Clone(s.parts)
	s.mu.Unlock()
	var errs []error
	for name, p := range all {
		if !useless(p.of, time.Since(p.since)) {
			continue
		}
		if d := s.claim(name, s.partDir(name)); d != nil { // else it goes on just now
			errs = append(errs, d.Discard())
		}
	}
	return errors.Join(errs...)
}
