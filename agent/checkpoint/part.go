package checkpoint

import (
	"bufio"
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

	"github.com/drover-mesh/drover/internal/bounded"
)

// partSuffix ends the directory name of a part: a checkpoint that is being received, or whose stream broke. A part
// holds the record, which is sent first, and a prefix of each file. None of it is synced, so none of it is trusted
// until the sender has compared it.
const partSuffix = "+part" + draftSuffix

// part is a partly received checkpoint that waits for the rest.
type part struct {
	of    Checkpoint
	since time.Time
}

func (s *Store) partDir(name string) string { return s.Dir(name) + partSuffix }

// adopt reports whether a directory left by an earlier process is a part. If so, it registers the part.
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

// Arrived maps the path of each file to the length of the prefix that another store already has.
type Arrived map[string]int64

// Size returns the total number of bytes.
func (a Arrived) Size() (n int64) {
	for _, size := range a {
		n += size
	}
	return n
}

// chunkSize is how many bytes of a file are compared at a time. Up to that many received bytes are sent again.
const chunkSize = 1 << 20

// maxChunks limits the description of a part. It is enough for 16 TiB.
const maxChunks = 16 << 20

// chunk is the hash of a file's content at an offset. A hash collision is caught as described for [blocks].
type chunk struct {
	Path string `json:"path"`
	At   int64  `json:"at"`
	Hash uint64 `json:"hash"`
}

// readChunk returns a chunk of a file in dir, and its size. The size is 0 if there is no such chunk.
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

// locate finds a checkpoint, complete or partial.
func (s *Store) locate(name string) (c Checkpoint, dir string) {
	if c, err := s.Get(name); err == nil {
		return c, s.Dir(name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.parts[name].of, s.partDir(name)
}

// Lacks returns how many more bytes a checkpoint needs, beyond those already received.
func (s *Store) Lacks(c Checkpoint) int64 {
	n := c.Size()
	there, dir := s.locate(c.Name)
	for _, f := range there.Files {
		if info, err := os.Stat(filepath.Join(dir, filepath.FromSlash(f.Path))); err == nil {
			n -= info.Size()
		}
	}
	return max(n, 0)
}

// Describe reads what has been received of a checkpoint that a node made, and writes a description for that node's
// Compare.
func (s *Store) Describe(ctx context.Context, name, node string, w io.Writer) error {
	c, dir := s.locate(name)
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

// Compare reads the output of another store's Describe, and returns what need not be sent again: for each file,
// everything before the first chunk that is missing there or differs.
func (s *Store) Compare(name string, r io.Reader) (Arrived, error) {
	c, err := s.Get(name)
	if err != nil {
		return nil, err
	}
	arrived := Arrived{}
	for _, f := range c.Files {
		arrived[f.Path] = 0
	}
	in, buf := bufio.NewScanner(r), make([]byte, chunkSize) // a line has at most 64 KiB
	for n := 0; in.Scan(); n++ {
		if n == maxChunks {
			return nil, fmt.Errorf("reading what has arrived of checkpoint %s: it has more than %d chunks", name, maxChunks)
		}
		var theirs chunk
		if err := json.Unmarshal(in.Bytes(), &theirs); err != nil {
			err = cmp.Or(in.Err(), err) // a broken stream ends with half a line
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
	if err := in.Err(); err != nil {
		return nil, fmt.Errorf("reading what has arrived of checkpoint %s: %w", name, err)
	}
	return arrived, nil
}

// resume starts the draft of a checkpoint that is being received. It keeps those files of its part that arrived lists.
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
	if before, _ := bounded.ReadRecord(path); bytes.Equal(before, text) { // a part is valid only with a matching record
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

// keepAsPart ends the draft of a checkpoint whose stream broke, and keeps it as a part.
func (d *Draft) keepAsPart(c Checkpoint) {
	d.store.mu.Lock()
	d.store.parts[d.name] = part{c, time.Now()}
	d.store.mu.Unlock()
	d.end()
}

// DropParts removes the parts for which useless returns true. waits is how long a part has been waiting, but at most
// the time since the store was opened.
func (s *Store) DropParts(useless func(of Checkpoint, waits time.Duration) bool) error {
	s.mu.Lock()
	all := maps.Clone(s.parts)
	s.mu.Unlock()
	var errs []error
	for name, p := range all {
		if !useless(p.of, time.Since(p.since)) {
			continue
		}
		if d := s.lockName(name, s.partDir(name)); d != nil { // otherwise its transfer has just resumed
			errs = append(errs, d.Discard())
		}
	}
	return errors.Join(errs...)
}
