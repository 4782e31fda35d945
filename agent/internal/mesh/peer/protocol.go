package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// The protocol uses one stream for each request. Small requests use the control connection (transport.Move). CRIU images and
// buffered packets use the bulk connection (transport.Bulk). Large transfers use parallel connections (transport.Wide).
// A body is a series of data frames followed by an end frame.
//
// During a move, the source sends these requests. Files asks which of the pod's files the target has cached.
//
//	preflight  request{plan, facts}                       response{offer}
//	prepare    request{plan}                              response
//	layer      request{move, digest} body                 response
//	files      request{move}                              response body
//	upper      request{move} body                         response
//	pages      request{move} memory, to the stream's end  response
//	images     request{move} (image, body)... end         response
//	ready      request{move}                              response
//	take over  request{move, manifest}                    milestone... response
//
// The move of a kubelet's pod has two more: one replaces its Pod object after pre-copy, and one waits for the target's clean-up.
//
//	replace    request{move}                              response
//	await end  request{move}                              response
//
// The node that runs such a pod outside its home cluster asks a node there for its service account token.
//
//	token      request{pod}                               response{token}
//
// A node without the CA key asks a server to seal or open a Secret.
//
//	secret     request{secret}                            response{secret}
//
// Any node of the mesh may fetch any layer, even outside a move.
//
//	fetch      request{digest}                            response body
//
// After the pod has resumed, the target asks the source for missing pages. The body is the content of the runs, in order.
//
//	get        request{move, runs, left}                  response body
//
// After an aborted move, the source asks the target for the packets that it has buffered (route.Packets).
//
//	held       request{move}                              response body
//
// A pod's owner sends its standby in the format of package checkpoint. After an interruption it first asks what has arrived.
//
//	standby    request{} body                             response
//	arrived    request{standby}                           response body
//
// The source of a cold move sends all files of a stopped pod or a volume at once. The response means that they are on disk.
//
//	cold       request{move} body                         response
//
// Layer, upper, pages, standby and cold are resumable streams (package lasting). Each of their connections starts with the same request.

// Request is the first message on a stream.
type Request struct {
	Move     string            `json:"move,omitempty"`
	Plan     *migrate.Plan     `json:"plan,omitempty"`
	Facts    *migrate.Facts    `json:"facts,omitempty"`
	Digest   state.Digest      `json:"digest,omitempty"`
	Manifest *migrate.Manifest `json:"manifest,omitempty"`
	Runs     []pager.Run       `json:"runs,omitempty"`
	Left     int64             `json:"left,omitempty"`  // pages that the pod still lacks
	After    int               `json:"after,omitempty"` // number of file generations before this one
	Standby  string            `json:"standby,omitempty"`
	Pod      string            `json:"pod,omitempty"` // its UID
	Secret   SecretRequest     `json:"secret,omitzero"`

	// For a page request: the move's rate limit in bytes a second, and whether [batch.Pack] may compress the pages.
	Rate   int64 `json:"rate,omitempty"`
	Packed bool  `json:"packed,omitempty"`

	// For a resumable stream: its ID, unique for the sender, and how long the receiver waits for a new connection.
	Stream string        `json:"stream,omitempty"`
	Waits  time.Duration `json:"waits,omitzero"`
}

// response is the server's reply to a request.
type response struct {
	Error  string         `json:"error,omitempty"`
	Offer  *migrate.Offer `json:"offer,omitempty"`
	Token  kube.Token     `json:"token,omitzero"`
	Secret SecretResponse `json:"secret,omitzero"`
	Gone   bool           `json:"gone,omitempty"` // the error is ErrCopyGone
	// Packed means that the pages are compressed. Older releases never compress them.
	Packed bool `json:"packed,omitempty"`
	// Stopped means that the request failed because the agent is stopping or has restarted.
	Stopped bool `json:"stopped,omitempty"`
	// Later means that the error is ErrRetry.
	Later bool `json:"later,omitempty"`
}

// ErrRetry means that a standby transfer can be retried, and that the part already received is kept.
var ErrRetry = errors.New("the transfer can be resumed later")

// failure returns the response for a failed request. ctx ends when the agent stops.
func failure(ctx context.Context, err error) response {
	return response{Error: err.Error(), Gone: errors.Is(err, ErrCopyGone), Stopped: ctx.Err() != nil || errors.Is(err, migrate.ErrStopped), Later: errors.Is(err, ErrRetry)}
}

// image announces the body of a checkpoint image.
type image struct {
	Name string `json:"name"`
}

// remoteError is an error reported by the other node.
type remoteError struct {
	text  string
	gone  bool // matches ErrCopyGone
	later bool // matches ErrRetry
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Is(other error) bool {
	return e.gone && other == ErrCopyGone || e.later && other == ErrRetry
}

// readResponse reads a response, and returns the error in it, if any.
func readResponse(r io.Reader) (response, error) {
	m, err := wire.ReadMessage(r, frame.MaxMessage)
	if err != nil {
		return response{}, err
	}
	return decodeResponse(m)
}

func decodeResponse(m wire.Message) (response, error) {
	if m.Type != frame.Response {
		return response{}, fmt.Errorf("expected a response, got a frame of type %d", m.Type)
	}
	var resp response
	if err := m.Decode(&resp); err != nil {
		return response{}, err
	}
	if resp.Stopped {
		return resp, fmt.Errorf("%w: %s", migrate.ErrStopped, resp.Error)
	}
	if resp.Error != "" {
		return resp, &remoteError{text: resp.Error, gone: resp.Gone, later: resp.Later}
	}
	return resp, nil
}

func newBody(c *transport.Conn) *frame.Body {
	return frame.NewBody(c, func() { c.Reset(transport.FirstUserCode) })
}
