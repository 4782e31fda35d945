package send

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"io"
	"sync"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Reader is the memory of a pod.
type Reader interface {
	// Scan finds what may have been written since the scan before.
	Scan(ctx context.Context) (pager.Scan, error)
	// Read reads the pages of r into into, of their size, and returns the bytes read, whole pages from the start of the run:
	// fewer if the next one has vanished meanwhile. While the pod runs a page may be torn: it is written again after the scan
	// that has named it. Read is called by as many goroutines as [Options] say.
	Read(r pager.Run, into []byte) (int, error)
}

// Options are those of a [Sender].
type Options struct {
	// Readers is how many goroutines read and hash while the pod runs: 1 or 2. The final transfer always takes 2. Default: 1.
	Readers int
	// Seed of the page hashes. Default: a random one, as it has to be but in tests.
	Seed uint64
	// LinkRate is what the link carries in bytes a second, 0 if that isn't known. Default: as the sender measures it.
	LinkRate func() float64
	// MaxSlot bounds the slots: the pages that the target keeps. Default: as many as there can be.
	MaxSlot pager.Slot
	// Known is what the target has already: [Sender.Known] of another process. Seed is its then, and the reader has to know of these pages, so that
	// it says which of them are gone. Default: nothing.
	Known *Known
}

const (
	defaultReaders = 1
	finalReaders   = 2
	chunks         = 2 * finalReaders // being read or sent
)

// Sender sends the memory of one pod to one target. Its methods but [Sender.Image] are called one after the other.
type Sender struct {
	reader  Reader
	options Options
	hasher  batch.Hasher
	outlet  *outlet
	chunks  []*chunk // while no transfer has them
	scans   int
	owed    owed
	frozen  bool // the last scan was
	broken  error
	kits    sync.Pool // of kit, for images

	mu      sync.Mutex // for what follows: images look at it
	encoder *batch.Encoder
	slots   *slots
	spaces  map[pager.Space]*space
	sum     batch.Sum
	recent  recent
	patch   []byte
}

// New returns a sender of the memory that r reads, whose stream goes to w. w stays the caller's; it should have
// SetWriteDeadline, as connections have, or be closed when the context of a transfer ends: a write that waits is not broken off
// otherwise. One with buffers should say by Untaken() int how many bytes are on their way: else its link seems faster than it is.
func New(r Reader, w io.Writer, o Options) (*Sender, error) {
	if o.Readers == 0 {
		o.Readers = defaultReaders
	}
	if o.Known != nil {
		o.Seed = o.Known.Seed
	}
	for o.Seed == 0 {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails
		o.Seed = binary.LittleEndian.Uint64(b[:])
	}
	if o.MaxSlot == 0 {
		o.MaxSlot = none - 1
	}
	out := newOutlet(w)
	if o.LinkRate == nil {
		o.LinkRate = out.meter.rate
	}
	enc, err := batch.NewEncoder(out, batch.EncoderOptions{Seed: o.Seed, LinkRate: o.LinkRate})
	if err != nil {
		return nil, err
	}
	s := &Sender{
		reader: r, options: o, hasher: batch.NewHasher(o.Seed), outlet: out, owed: owed{},
		encoder: enc, spaces: map[pager.Space]*space{}, recent: recent{},
	}
	s.slots = newSlots(s.hasher.Zero(), o.MaxSlot)
	for range chunks {
		s.chunks = append(s.chunks, newChunk())
	}
	if o.Known != nil {
		err = s.recall(*o.Known)
		s.options.Known = nil // it is large
	}
	return s, err
}

// Continue begins another stream, which goes to w. What the streams before it have told still counts. It is for a pod that goes on here
// after [Sender.Final], and is sent again later; no image is on its way any more.
func (s *Sender) Continue(w io.Writer) {
	s.outlet.redirect(w)
	s.frozen = false
	s.mu.Lock()
	defer s.mu.Unlock()
	s.encoder.Reset(s.outlet)
	s.slots.letGo()
}

// Bytes is how many bytes the writer has taken so far. It may be called at any time.
func (s *Sender) Bytes() int64 { return s.outlet.taken.Load() }

// LinkRate is how many bytes a second the writer takes if it is kept busy; 0 while that isn't known. It may be called
// at any time.
func (s *Sender) LinkRate() float64 { return s.outlet.meter.rate() }
