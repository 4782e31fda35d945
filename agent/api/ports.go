package api

import (
	"context"
	"errors"
	"io"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// A PortStream is a connection to a pod, as the service Ports carries it.
type PortStream struct {
	client *Client
	stream *connect.BidiStreamForClientSimple[droverv1.PortData, droverv1.PortData]
}

// ForwardPort returns when the pod has accepted a TCP connection. The end of ctx resets the connection.
func (c *Client) ForwardPort(ctx context.Context, target *droverv1.PortTarget) (*PortStream, error) {
	stream, err := c.ports.Forward(ctx)
	if err == nil {
		_ = stream.Send(&droverv1.PortData{Part: &droverv1.PortData_Target{Target: target}}) // Receive returns the reason of a failure
		_, err = stream.Receive()
	}
	if err != nil {
		return nil, c.wrapNew(err, "forward ports")
	}
	return &PortStream{c, stream}, nil
}

// Send sends a message. If the other end has failed, it returns [io.EOF] and Receive has the reason.
func (s *PortStream) Send(data *droverv1.PortData) error { return s.stream.Send(data) }

// Receive returns the next message.
func (s *PortStream) Receive() (*droverv1.PortData, error) {
	data, err := s.stream.Receive()
	return data, s.client.wrap(err)
}

// Wait returns when the other end has passed everything on. Call it after both directions have ended.
func (s *PortStream) Wait() error {
	_ = s.stream.CloseRequest() // Receive returns the reason of a failure
	_, err := s.stream.Receive()
	if _ = s.stream.CloseResponse(); errors.Is(err, io.EOF) {
		return nil
	}
	return s.client.wrap(err)
}
