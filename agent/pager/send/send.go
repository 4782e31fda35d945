package send

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Reader reads the memory of a pod.
type Reader interface {
	// Scan returns the pages that may have been written since the previous scan.
	Scan(ctx context.Context) (pager.Scan, error)
	// Read reads the pages of r into a buffer of the same size. It returns the bytes read, always whole pages from the start of
	// the run; a short count means that the next page has vanished. A page may be torn while the pod runs, but then the next
	// scan reports it again. Read is called concurrently; see [Options].
	Read(r pager.Run, into []byte) (int, error)
}

// Options configures a [Sender].
type Options struct {
	// Readers is the number of goroutines that read and hash while the pod runs: 1 or 2. The final transfer always uses 2.
	// Default: 1.
	Readers int
	// Seed is the seed of the page hashes. Only tests should set it. Default: random.
	Seed uint64
	// LinkRate returns the link's throughput in bytes per second, or 0 if it is unknown. Default: the sender's own measurement.
	LinkRate func() float64
	// MaxSlot limits the number of distinct pages that the target stores. Default: no limit.
	MaxSlot pager.Slot
	// Known is what the target already has, from [Sender.Known] in another process. It overrides Seed. The reader must know
	// about these pages, so that it reports those that are gone. Default: nothing.
	Known *Known
}

const (
	defaultReaders = 1
	finalReaders   = 2
	chunks         = 2 * finalReaders // being read or sent
)

// Sender sends the memory of one pod to one target. Only [Sender.Image] may be called concurrently with a transfer.
type Sender struct {
	reader  Reader
	options Options
	hasher  batch.Hasher
	outlet  *outlet
	chunks  []*chunk // the chunks between transfers
	scans   int
	owed    owed
	frozen  bool // the pod was frozen for the last scan
	broken  error
	kits    sync.Pool    // of kit, for images
	unsent  atomic.Int64 // pages that the running transfer has yet to read

	mu      sync.Mutex // guards the fields below, which images also read
	encoder *batch.Encoder
	slots   *slots
	spaces  map[pager.Space]*space
	sum     batch.Sum
	recent  recent
	patch   []byte
}

// New returns a sender that reads memory from r and writes the stream to w. The caller still owns w. To interrupt a blocked
// write, w must have SetWriteDeadline or be closed when a transfer's context is done. A buffered w should report its bytes in
// flight with a method Untaken() int; otherwise the link rate is overestimated.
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

// Continue starts a new stream to w that builds on the earlier ones. Use it when the pod resumes on the source after
// [Sender.Final] and is sent again later. No image may be in progress.
func (s *Sender) Continue(w io.Writer) {
	s.outlet.redirect(w)
	s.frozen = false
	s.mu.Lock()
	defer s.mu.Unlock()
	s.encoder.Reset(s.outlet)
	s.slots.releaseHeld()
}

// Bytes returns the number of bytes written so far. It may be called at any time.
func (s *Sender) Bytes() int64 { return s.outlet.taken.Load() }

// Unsent returns how many bytes of memory the running transfer has yet to send, before compression. It may be called at any time.
func (s *Sender) Unsent() int64 { return max(0, s.unsent.Load()) * pager.PageSize }

// LinkRate returns the measured throughput of the writer in bytes per second, or 0 if it is unknown. It may be called at any
// time.
func (s *Sender) LinkRate() float64 { return s.outlet.meter.rate() }
