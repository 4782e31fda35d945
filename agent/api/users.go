package api

import (
	"context"
	"net"
	"net/http"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// NewRemoteClient returns a client of the server that dial connects to. It connects with the first request.
func NewRemoteClient(dial func(context.Context) (net.Conn, error)) *Client {
	transport := &http.Transport{
		Protocols:   cleartextHTTP2(),
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}
	return newClient(&http.Client{Transport: transport}, "http://agent",
		target{name: "the mesh's servers", cure: "check that the credential is still valid, and that UDP reaches the addresses in its file"})
}

// CreateUser gives a public key a name and a role.
func (c *Client) CreateUser(ctx context.Context, req *droverv1.CreateUserRequest) (*droverv1.CreateUserResponse, error) {
	resp, err := c.users.CreateUser(ctx, req)
	return resp, c.wrap(err)
}

// ListUsers returns all credentials.
func (c *Client) ListUsers(ctx context.Context) ([]*droverv1.User, error) {
	resp, err := c.users.ListUsers(ctx, &droverv1.ListUsersRequest{})
	return resp.GetUsers(), c.wrap(err)
}

// RevokeUser revokes the credentials with a name or ID, and those that were created with them. It returns them.
func (c *Client) RevokeUser(ctx context.Context, name string) ([]*droverv1.User, error) {
	resp, err := c.users.RevokeUser(ctx, &droverv1.RevokeUserRequest{Name: name})
	return resp.GetUsers(), c.wrap(err)
}
