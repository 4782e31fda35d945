package peer

import (
	"context"
	"encoding/json"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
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

// Secret sends a request about a Secret.
func (c Client) Secret(ctx context.Context, req SecretRequest) (SecretResponse, error) {
	resp, err := c.call(ctx, frame.Secret, Request{Secret: req})
	return resp.Secret, err
}
