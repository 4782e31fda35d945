package agent

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// The dialogue of a move: one stream a call. The source sends a call, for some kinds a body, and the target
// answers; to files, which asks what the target has of the pod's from an earlier visit, with a body. Calls of small size go over the control
// connection (transport.Move), images and held packets over the bulk connection (transport.Bulk), and what may be large over as many
// connections as make it faster (transport.Wide).
//
//	preflight  call{plan, facts}      answer{offer}
//	prepare    call{plan}             answer
//	layer      call{move, digest}     body              answer
//	files      call{move}             answer            body
//	upper      call{move}             body              answer
//	pages      call{move}             memory, to the end of the stream  answer
//	images     call{move}             (image, body)...  end  answer
//	ready      call{move}             answer
//	take over  call{move, manifest}   milestone...      answer
//
// Layer, upper, pages and standby are streams as package lasting has them: each connection of one begins with the same call.
//
// Any node of the mesh may fetch any layer, also outside a move: there the answer comes first.
//
//	fetch      call{digest}           answer            body
//
// While a pod runs already, the target of its move asks the source for what it lacks. The body is the content of the runs, one
// after the other.
//
//	get        call{move, runs, left} answer            body
//
// When a move is undone, its source asks the target for the packets that were held there for the pod (route.Packets).
//
//	held       call{move}             answer            body
//
// A node that keeps a standby of a pod gets it from the pod's owner, as package checkpoint sends it. After a try that was interrupted the owner
// asks first what has arrived.
//
//	standby    call{}                 body              answer
//	arrived    call{standby}          answer            body
//
// A body is frames of data and one that ends it.
const (
	framePreflight wire.Type = 1 + iota
	framePrepare
	frameLayer
	frameUpper
	frameImages
	frameTakeOver
	frameAnswer
	frameMilestone
	frameImage
	frameData
	frameEnd
	frameTree
	frameLog
	frameFetch
	framePages
	frameGet
	frameHeld
	frameFiles
	frameStandby
	frameArrived
	frameReady
)

const (
	// maxCall bounds a call or an answer: a plan carries the pod's manifest, of 1 MiB at most.
	maxCall = 4 << 20
	// maxData bounds a frame of data, and chunk is what is sent: with its header it is one write.
	maxData = 64 << 10
	chunk   = 60 << 10
)

// call is what the source says first on a stream.
type call struct {
	Move     string            `json:"move,omitempty"`
	Plan     *migrate.Plan     `json:"plan,omitempty"`
	Facts    *migrate.Facts    `json:"facts,omitempty"`
	Digest   state.Digest      `json:"digest,omitempty"`
	Manifest *migrate.Manifest `json:"manifest,omitempty"`
	Runs     []pager.Run       `json:"runs,omitempty"`
	Left     int64             `json:"left,omitempty"`  // pages that the pod still lacks
	After    int               `json:"after,omitempty"` // generations of its files that come before this one
	Standby  string            `json:"standby,omitempty"`

	// Of pages: the bytes a second that their move may send, and whether they may come by [batch.Pack].
	Rate   int64 `json:"rate,omitempty"`
	Packed bool  `json:"packed,omitempty"`

	// Of a stream that outlasts its connections: which of its sender's it is, and for how long one may be missing.
	Stream string        `json:"stream,omitempty"`
	Waits  time.Duration `json:"waits,omitzero"`
}

// answer is the target's last word on a stream.
type answer struct {
	Error string         `json:"error,omitempty"`
	Offer *migrate.Offer `json:"offer,omitempty"`
	Gone  bool           `json:"gone,omitempty"` // what was asked for is, for good
	// Packed says that pages come as the call has allowed. A node with an older release doesn't pack them.
	Packed bool `json:"packed,omitempty"`
	// Stopped says that it was not done because the agent stops, or had stopped.
	Stopped bool `json:"stopped,omitempty"`
	// Later says that it can be done soon: errLater.
	Later bool `json:"later,omitempty"`
}

// errLater is that what has come of a standby is kept for the next try.
var errLater = errors.New("it can go on later")

// failure is the answer to a call that was not done. ctx ends with the agent.
func failure(ctx context.Context, err error) answer {
	return answer{Error: err.Error(), Gone: errors.Is(err, errGone), Stopped: ctx.Err() != nil || errors.Is(err, migrate.ErrStopped), Later: errors.Is(err, errLater)}
}

// image announces the body of a checkpoint image.
type image struct {
	Name string `json:"name"`
}

// saidError is what the other end of a call says went wrong.
type saidError struct {
	text  string
	gone  bool // it is errGone
	later bool // it is errLater
}

func (e *saidError) Error() string { return e.text }

func (e *saidError) Is(other error) bool {
	return e.gone && other == errGone || e.later && other == errLater
}

// readAnswer reads the target's last word.
func readAnswer(r io.Reader) (answer, error) {
	m, err := wire.ReadMessage(r, maxCall)
	if err != nil {
		return answer{}, err
	}
	return answerOf(m)
}

func answerOf(m wire.Message) (answer, error) {
	if m.Type != frameAnswer {
		return answer{}, fmt.Errorf("frame of type %d where an answer should be", m.Type)
	}
	var a answer
	if err := m.Decode(&a); err != nil {
		return answer{}, err
	}
	if a.Stopped {
		return a, fmt.Errorf("%w: %s", migrate.ErrStopped, a.Error)
	}
	if a.Error != "" {
		return a, &saidError{text: a.Error, gone: a.Gone, later: a.Later}
	}
	return a, nil
}

// writeBody sends what write writes as a body.
func writeBody(w io.Writer, write func(io.Writer) error) error {
	return bufferedBody(w, bufio.NewWriterSize(dataWriter{w}, chunk), write)
}

// bufferedBody is writeBody by a buffer before a dataWriter to w.
func bufferedBody(w io.Writer, b *bufio.Writer, write func(io.Writer) error) error {
	if err := write(b); err != nil {
		return err
	}
	if err := b.Flush(); err != nil {
		return err
	}
	return wire.WriteFrame(w, frameEnd, nil)
}

// dataWriter sends each write as frames of data.
type dataWriter struct{ w io.Writer }

func (d dataWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(n+chunk, len(p))]
		if err := wire.WriteFrame(d.w, frameData, part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// body reads a body: io.EOF is its end, and a stream that ends before is an error. Close gives it up.
type body struct {
	r     io.Reader
	close func()
	left  int // of the frame that is being read
	ended bool
}

func newBody(c *transport.Conn) *body {
	return &body{r: c, close: func() { c.Reset(transport.FirstUserCode) }}
}

// Close implements [io.Closer]. A Read that waits returns.
func (b *body) Close() error {
	b.close()
	return nil
}

func (b *body) Read(p []byte) (int, error) {
	for b.left == 0 {
		if b.ended {
			return 0, io.EOF
		}
		t, n, err := wire.ReadHeader(b.r, maxData)
		switch {
		case errors.Is(err, io.EOF):
			return 0, io.ErrUnexpectedEOF
		case err != nil:
			return 0, err
		case t == frameEnd && n == 0:
			b.ended = true
		case t == frameData:
			b.left = n
		default:
			return 0, fmt.Errorf("frame of type %d within a body", t)
		}
	}
	n, err := b.r.Read(p[:min(len(p), b.left)])
	b.left -= n
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}
