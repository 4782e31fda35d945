package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// layerTimeout is how long a layer may stall before another node is asked for it.
const layerTimeout = 20 * time.Second

// FetchLayer reads a layer from the node.
func (c Client) FetchLayer(ctx context.Context, layer state.Digest) (io.ReadCloser, error) {
	s, err := c.open(ctx, transport.Wide, frame.Fetch, Request{Digest: layer})
	if err != nil {
		return nil, err
	}
	_ = s.SetReadDeadline(time.Now().Add(layerTimeout))
	if _, err := readResponse(s); err != nil {
		s.end()
		return nil, err
	}
	return &layerReader{stream: s, body: newBody(s.Conn), node: c.Node}, nil
}

// layerReader reads a layer as it arrives.
type layerReader struct {
	*stream
	body *frame.Body
	node string
}

func (f *layerReader) Read(b []byte) (int, error) {
	_ = f.SetReadDeadline(time.Now().Add(layerTimeout))
	n, err := f.body.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("from %s: %w", f.node, err)
	}
	return n, err
}

// Close releases the stream. It aborts the transfer if the layer was not read to its end.
func (f *layerReader) Close() error {
	if !f.body.Ended() {
		f.Reset(transport.FirstUserCode)
	}
	f.end()
	return nil
}
