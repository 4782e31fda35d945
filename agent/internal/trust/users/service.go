// Package users creates and revokes the credentials of people, and admits their connections.
package users

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/enroll"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Service implements the Users API. Package authz decides who may call it.
type Service struct {
	Proposer *cluster.Proposer
	Reader   *cluster.Reader
	Identity func() *transport.Identity
}

// idOf returns the ID of the user with a key: the first digits of its hash.
func idOf(key state.Digest) string { return strings.TrimPrefix(string(key), "sha256:")[:12] }

// CreateUser gives a public key a name and a role.
func (s *Service) CreateUser(ctx context.Context, req *droverv1.CreateUserRequest) (*droverv1.CreateUserResponse, error) {
	const what = "creating a user"
	key, err := transport.KeyDigest(req.GetPublicKey())
	if err != nil || len(req.GetPublicKey()) != ed25519.PublicKeySize {
		return nil, api.Errorf(api.InvalidArgument, what, "the public key is not an Ed25519 key")
	}
	now := time.Now().Truncate(time.Second)
	caller, _ := authz.CallerOf(ctx)
	u := state.User{
		ID: idOf(key), Name: req.GetName(), Key: key, Role: state.UserRole(req.GetRole()), Namespaces: req.GetNamespaces(), Sites: req.GetSites(),
		Created: now, Expires: now.Add(req.GetLifetime().AsDuration()), ByNode: caller.Node, ByUser: caller.UserID,
	}
	if reason := u.Invalid(); reason != "" {
		return nil, api.Errorf(api.InvalidArgument, what, "%s", reason)
	}
	if err := s.Proposer.Change(ctx, what, state.CreateUser{User: u}); err != nil {
		return nil, err
	}
	v := s.Proposer.View()
	u, _ = v.User(u.ID)
	resp := &droverv1.CreateUserResponse{
		User:        describe(v, u),
		Authorities: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Identity().AuthorityCertificate()})),
	}
	for _, n := range v.Nodes() {
		if at := enroll.Entrances(n, v.Network().NodeCIDR); n.Server && len(at) > 0 {
			e, _ := v.Enrolment(n.Name)
			resp.Servers = append(resp.Servers, &droverv1.UserServer{Name: n.Name, Address: at[0], Generation: e.Generation})
		}
	}
	return resp, nil
}

// ListUsers returns all credentials.
func (s *Service) ListUsers(ctx context.Context, _ *droverv1.ListUsersRequest) (*droverv1.UserList, error) {
	v, err := s.Reader.View(ctx, "listing users")
	if err != nil {
		return nil, err
	}
	return list(v, func(state.User) bool { return true }), nil
}

// RevokeUser revokes the credentials with a name or ID, and those that were created with them.
func (s *Service) RevokeUser(ctx context.Context, req *droverv1.RevokeUserRequest) (*droverv1.UserList, error) {
	const what = "revoking a user"
	if err := s.Proposer.Sync(ctx, what); err != nil {
		return nil, err
	}
	before := s.Proposer.View()
	named := func(u state.User) bool { return u.Name == req.GetName() || u.ID == req.GetName() }
	if !slices.ContainsFunc(before.Users(), named) {
		return nil, api.Errorf(api.NotFound, what, "the mesh has no user %.64q", req.GetName()).WithCure("drover user ls shows the users")
	}
	caller, _ := authz.CallerOf(ctx)
	reason := "by an admin at " + caller.Node
	if caller.User != "" {
		reason = "by user " + caller.User
	}
	if err := s.Proposer.Change(ctx, what, state.RevokeUser{User: req.GetName(), Reason: reason}); err != nil {
		return nil, err
	}
	return list(s.Proposer.View(), func(u state.User) bool {
		was, _ := before.User(u.ID)
		return u.Revoked != "" && (named(u) || was.Revoked == "")
	}), nil
}

func list(v state.View, keep func(state.User) bool) *droverv1.UserList {
	users := v.Users()
	slices.SortStableFunc(users, func(a, b state.User) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.Created.Compare(b.Created)) })
	out := &droverv1.UserList{}
	for _, u := range users {
		if keep(u) {
			out.Users = append(out.Users, describe(v, u))
		}
	}
	return out
}

func describe(v state.View, u state.User) *droverv1.User {
	out := &droverv1.User{
		Id: u.ID, Name: u.Name, Role: string(u.Role), Namespaces: u.Namespaces, Sites: u.Sites,
		Created: timestamppb.New(u.Created), Expires: timestamppb.New(u.Expires), CreatedBy: "node:" + u.ByNode, State: "valid", Reason: u.Revoked,
	}
	if maker, ok := v.User(u.ByUser); ok {
		out.CreatedBy = "user:" + maker.Name
	}
	if u.Revoked != "" {
		out.State = "revoked"
	} else if u.Unusable(time.Now()) != "" {
		out.State = "expired"
	}
	return out
}
