package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/internal/frame"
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

// Request is what the source says first on a stream.
type Request struct {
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

// response is the target's last word on a stream.
type response struct {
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

// ErrRetry is that what has come of a standby is kept for the next try.
var ErrRetry = errors.New("it can go on later")

// failure is the answer to a call that was not done. ctx ends with the agent.
func failure(ctx context.Context, err error) response {
	return response{Error: err.Error(), Gone: errors.Is(err, ErrCopyGone), Stopped: ctx.Err() != nil || errors.Is(err, migrate.ErrStopped), Later: errors.Is(err, ErrRetry)}
}

// image announces the body of a checkpoint image.
type image struct {
	Name string `json:"name"`
}

// remoteError is what the other end of a call says went wrong.
type remoteError struct {
	text  string
	gone  bool // it is errGone
	later bool // it is errLater
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Is(other error) bool {
	return e.gone && other == ErrCopyGone || e.later && other == ErrRetry
}

// readResponse reads the target's last word.
func readResponse(r io.Reader) (response, error) {
	m, err := wire.ReadMessage(r, frame.MaxMessage)
	if err != nil {
		return response{}, err
	}
	return decodeResponse(m)
}

func decodeResponse(m wire.Message) (response, error) {
	if m.Type != frame.Response {
		return response{}, fmt.Errorf("frame of type %d where an answer should be", m.Type)
	}
	var a response
	if err := m.Decode(&a); err != nil {
		return response{}, err
	}
	if a.Stopped {
		return a, fmt.Errorf("%w: %s", migrate.ErrStopped, a.Error)
	}
	if a.Error != "" {
		return a, &remoteError{text: a.Error, gone: a.Gone, later: a.Later}
	}
	return a, nil
}

func newBody(c *transport.Conn) *frame.Body {
	return frame.NewBody(c, func() { c.Reset(transport.FirstUserCode) })
}
