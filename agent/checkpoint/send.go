package checkpoint

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"
)

// Send writes a zstd stream: the length of the head, the head, then a list of operations for each file that has no
// identical copy in the base checkpoint. The operations cover only what has not arrived yet. Numbers are varints, as in
// encoding/binary.
//
//	data n, n bytes   literal data
//	copy at n         n blocks of the same file in the base, starting at block at
//	end               end of the file
const (
	opEnd  = 0
	opData = 1
	opCopy = 2
)

// head is the record of a checkpoint being sent, and says what is skipped.
type head struct {
	Checkpoint
	Arrived Arrived `json:"arrived,omitempty"`
}

// block is the unit in which files are compared: one memory page. Memory images are a sequence of pages, so a page that
// has moved is still found.
const block = 4096

// identical finds a file with the same content.
func (c Checkpoint) identical(f File) (File, bool) {
	for _, other := range c.Files {
		if other.Size == f.Size && other.Digest == f.Digest {
			return other, true
		}
	}
	return File{}, false
}

// Send writes a checkpoint for another store. Both stores must have its base, the checkpoint named by Since.
func (s *Store) Send(ctx context.Context, name string, w io.Writer) error {
	return s.SendRest(ctx, name, nil, w)
}

// SendRest is like Send, but skips what [Store.Compare] found to have arrived.
func (s *Store) SendRest(ctx context.Context, name string, arrived Arrived, w io.Writer) error {
	c, err := s.Get(name)
	var old Checkpoint
	if err == nil {
		old, err = s.base(c)
	}
	if err == nil {
		err = s.send(ctx, head{c, arrived}, old, w)
	}
	if err != nil {
		return fmt.Errorf("sending checkpoint %s: %w", name, err)
	}
	return nil
}

// base returns the checkpoint that c is sent as a delta of, limited to the files that both ends have. If memory is kept
// as pages, those are only the images; see Spend.
func (s *Store) base(c Checkpoint) (Checkpoint, error) {
	if c.Since == "" {
		return Checkpoint{}, nil
	}
	b, err := s.Get(c.Since)
	if len(c.Pages) > 0 {
		b.Files = b.images()
	}
	return b, err
}

func (c Checkpoint) images() []File {
	return slices.DeleteFunc(slices.Clone(c.Files), func(f File) bool { return !strings.HasPrefix(f.Path, imagesPrefix) })
}

// Spend trims a checkpoint with pages, after it was sent, to the files that the next one is compared with.
func (s *Store) Spend(name string) error {
	c, err := s.Get(name)
	if err == nil {
		c.Files = c.images()
		err = c.write(s.Dir(name))
	}
	if err != nil {
		return fmt.Errorf("trimming checkpoint %s: %w", name, err)
	}
	all, err := os.ReadDir(s.Dir(name))
	for _, f := range all {
		if f.Name() != record && f.Name() != path.Dir(imagesPrefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.Dir(name), f.Name())))
		}
	}
	return err
}

func (s *Store) send(ctx context.Context, c head, base Checkpoint, w io.Writer) error {
	packed, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	out := sending{bufio.NewWriterSize(packed, 256<<10)}
	text, err := json.Marshal(c)
	if err == nil {
		err = out.bytes(text)
	}
	for _, f := range c.Files {
		if _, same := base.identical(f); same || err != nil {
			continue
		}
		err = out.file(ctx, filepath.Join(s.Dir(c.Name), filepath.FromSlash(f.Path)), c.Arrived[f.Path],
			filepath.Join(s.Dir(base.Name), filepath.FromSlash(f.Path)), base.Name != "")
	}
	return cmp.Or(err, out.Flush(), packed.Close()) // if w fails, all three return that error
}

type sending struct{ *bufio.Writer }

func (s sending) numbers(all ...uint64) error {
	var b []byte
	for _, n := range all {
		b = binary.AppendUvarint(b, n)
	}
	_, err := s.Write(b)
	return err
}

func (s sending) bytes(p []byte) error {
	if err := s.numbers(uint64(len(p))); err != nil {
		return err
	}
	_, err := s.Write(p)
	return err
}

// file writes a file as a delta of an older one, and skips the bytes that have arrived.
func (s sending) file(ctx context.Context, name string, arrived int64, old string, hasOld bool) error {
	known := map[xxh3.Uint128]uint64{}
	if hasOld {
		var err error
		if known, err = blocks(ctx, old); err != nil {
			return err
		}
	}
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(arrived, io.SeekStart); err != nil {
		return err
	}
	in, buf := bufio.NewReaderSize(&ctxReader{ctx, f}, 256<<10), make([]byte, block)
	var from, n uint64 // the pending run of blocks to copy
	flush := func() error {
		if n == 0 {
			return nil
		}
		defer func() { n = 0 }()
		return s.numbers(opCopy, from, n)
	}
	for {
		size, err := io.ReadFull(in, buf)
		if size == 0 {
			if !errors.Is(err, io.EOF) {
				return err
			}
			return errors.Join(flush(), s.numbers(opEnd))
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		at, ok := known[xxh3.Hash128(buf[:size])]
		switch {
		case ok && size == block && n > 0 && at == from+n:
			n++
		case ok && size == block:
			if err := flush(); err != nil {
				return err
			}
			from, n = at, 1
		default:
			if err := errors.Join(flush(), s.numbers(opData), s.bytes(buf[:size])); err != nil {
				return err
			}
		}
	}
}

// blocks indexes the full blocks of a file by their hashes. A hash collision is caught, because the receiver verifies
// each file's digest.
func blocks(ctx context.Context, name string) (map[xxh3.Uint128]uint64, error) {
	all := map[xxh3.Uint128]uint64{}
	f, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return all, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	in, buf := bufio.NewReaderSize(&ctxReader{ctx, f}, 256<<10), make([]byte, block)
	for at := uint64(0); ; at++ {
		if _, err := io.ReadFull(in, buf); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		all[xxh3.Hash128(buf)] = at
	}
}

// Receive creates a checkpoint from the output of Send. It calls allow before it writes anything. If r fails, what was
// received stays as a part.
func (s *Store) Receive(ctx context.Context, r io.Reader, allow func(Checkpoint) error) (Checkpoint, error) {
	c, err := s.receive(ctx, r, allow)
	if err != nil {
		return c, fmt.Errorf("receiving a checkpoint: %w", err)
	}
	return c, nil
}

func (s *Store) receive(ctx context.Context, r io.Reader, allow func(Checkpoint) error) (c Checkpoint, err error) {
	stream := &breakable{r: &ctxReader{ctx, r}}
	z, err := zstd.NewReader(stream, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		return c, err
	}
	defer z.Close()
	in := receiving{bufio.NewReaderSize(z, 256<<10)}
	text, err := in.bytes(maxRecord)
	if err != nil {
		return c, err
	}
	var h head
	if err := json.Unmarshal(text, &h); err != nil {
		return c, err
	}
	c = h.Checkpoint
	if err := c.check(); err != nil {
		return c, err
	}
	if err := allow(c); err != nil {
		return c, err
	}
	if there, err := s.Get(c.Name); err == nil && there.Pod.UID == c.Pod.UID && there.Taken.Equal(c.Taken) {
		return there, nil // it was received before, but the sender missed the acknowledgement
	}
	base, err := s.base(c)
	if err != nil {
		return c, err
	}
	d, err := s.resume(c, h.Arrived)
	if err != nil {
		return c, err
	}
	if err = d.receiveFiles(in, h, base); err == nil {
		err = d.commit(c, true)
	} else if stream.broken {
		d.keepAsPart(c)
	}
	if err != nil {
		return c, errors.Join(err, d.Discard())
	}
	return c, nil
}

// breakable is a reader that remembers whether it has failed.
type breakable struct {
	r      io.Reader
	broken bool
}

func (b *breakable) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	b.broken = b.broken || err != nil && !errors.Is(err, io.EOF)
	return n, err
}

// receiveFiles writes the files of a checkpoint.
func (d *Draft) receiveFiles(in receiving, c head, base Checkpoint) error {
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, f := range c.Files {
		if same, ok := base.identical(f); ok {
			err = errors.Join(root.MkdirAll(path.Dir(f.Path), 0o700), root.RemoveAll(f.Path), d.link(base, same, f.Path))
		} else {
			err = d.patch(root, in, f, c.Arrived[f.Path], base)
		}
		if err != nil {
			return fmt.Errorf("file %s: %w", f.Path, err)
		}
	}
	return nil
}

// link hard-links a file of another checkpoint into this one. That is safe because the files never change.
func (d *Draft) link(from Checkpoint, f File, as string) error {
	return os.Link(filepath.Join(d.store.Dir(from.Name), filepath.FromSlash(f.Path)), filepath.Join(d.Dir, filepath.FromSlash(as)))
}

func (d *Draft) patch(root *os.Root, in receiving, f File, arrived int64, base Checkpoint) error {
	var old *os.File
	if base.Name != "" {
		var err error
		if old, err = os.Open(filepath.Join(d.store.Dir(base.Name), filepath.FromSlash(f.Path))); err == nil {
			defer old.Close()
		} else if !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(in.file(w, old))
	}()
	defer func() {
		_ = r.Close() // unblocks the writer
		<-done
	}()
	return writeFile(root, f, arrived, r)
}

type receiving struct{ *bufio.Reader }

func (r receiving) bytes(limit uint64) ([]byte, error) {
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	if n > limit {
		return nil, fmt.Errorf("%d bytes are more than %d", n, limit)
	}
	p := make([]byte, n)
	_, err = io.ReadFull(r, p)
	return p, err
}

// file applies the incoming operations to an old file, which may be nil, and writes the result.
func (r receiving) file(w io.Writer, old *os.File) error {
	for {
		op, err := binary.ReadUvarint(r)
		if err != nil {
			return err
		}
		switch op {
		case opEnd:
			return nil
		case opData:
			p, err := r.bytes(block)
			if err == nil {
				_, err = w.Write(p)
			}
			if err != nil {
				return err
			}
		case opCopy:
			at, err := binary.ReadUvarint(r)
			if err != nil {
				return err
			}
			n, err := binary.ReadUvarint(r)
			if err != nil {
				return err
			}
			if old == nil || at > 1<<40 || n > 1<<40 {
				return errors.New("the delta refers to data that the base lacks")
			}
			if copied, err := io.Copy(w, io.NewSectionReader(old, int64(at)*block, int64(n)*block)); err != nil || copied != int64(n)*block {
				return errors.Join(errors.New("the delta reads past the end of the base"), err)
			}
		default:
			return fmt.Errorf("there is no operation %d", op)
		}
	}
}
