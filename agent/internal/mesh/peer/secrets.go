package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// SecretRequest asks a node with the CA key to seal a Secret, or else for the values that a pod needs of one.
type SecretRequest struct {
	Seal json.RawMessage `json:"seal,omitempty"` // the Secret's manifest

	Namespace string `json:"namespace,omitempty"`
	Pod       string `json:"pod,omitempty"`
	Name      string `json:"name,omitempty"`
	Pull      bool   `json:"pull,omitempty"` // it is one of the pod's imagePullSecrets
}

// SecretResponse has the sealed manifest or the values.
type SecretResponse struct {
	Sealed json.RawMessage   `json:"sealed,omitempty"`
	Values map[string][]byte `json:"values,omitempty"`
}

// secretServer seals and opens Secrets for other nodes.
type secretServer interface {
	Serve(ctx context.Context, peer string, req SecretRequest) (SecretResponse, error)
}

// largeSecret is the size from which a Secret stays off the control connection.
const largeSecret = 64 << 10

// Secret sends a request about a Secret of that size, and reports its progress.
func (c Client) Secret(ctx context.Context, req SecretRequest, size int) (SecretResponse, error) {
	dial := c.Transport.Dial
	if size >= largeSecret {
		dial = c.Transport.DialLarge
	}
	var message bytes.Buffer
	if err := wire.WriteMessage(&message, frame.Secret, Request{Secret: req}); err != nil {
		return SecretResponse{}, err
	}
	conn, err := dial(ctx, c.Node, transport.Move)
	if err != nil {
		return SecretResponse{}, err
	}
	s := c.streamOf(ctx, conn)
	defer s.end()
	if _, err := io.Copy(s, progress.Reader(ctx, &message)); err != nil {
		return SecretResponse{}, fmt.Errorf("calling %s: %w", c.Node, err)
	}
	resp, err := readResponse(progress.Reader(ctx, s))
	return resp.Secret, err
}
