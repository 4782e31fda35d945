package users

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// mesh is the server fra and the plain node ams, on loopback.
type mesh struct {
	*agenttest.Instant
	link     *agenttest.Link
	service  *Service
	noQuorum atomic.Bool
	refusal  atomic.Pointer[audit.Entry]
	entered  chan context.Context // of each request for /wait
}

func (m *mesh) Record(e audit.Entry) error { m.refusal.Store(&e); return nil }

func (m *mesh) Sync(context.Context) error {
	if m.noQuorum.Load() {
		return errors.New("no majority")
	}
	return nil
}

func newMesh(t *testing.T) *mesh {
	m := &mesh{Instant: &agenttest.Instant{Machine: state.New()}, link: agenttest.NewLink(t), entered: make(chan context.Context, 1)}
	log, reader := slog.New(slog.DiscardHandler), cluster.NewReader(m)
	reader.SetCaughtUp()
	m.service = &Service{Proposer: &cluster.Proposer{State: m, Log: log}, Reader: reader, Identity: m.link.To.Identity}
	mux := http.NewServeMux()
	mux.Handle(droverv1connect.NewUsersHandler(m.service))
	mux.HandleFunc("/wait", func(_ http.ResponseWriter, r *http.Request) {
		m.entered <- r.Context()
		<-r.Context().Done()
	})
	for _, tr := range []*transport.Transport{m.link.To, m.link.From["ams"]} {
		m.Commit(t, state.RegisterNode{Node: state.Node{
			Name: tr.Node(), Site: tr.Node(), Addr: tr.Addr(), Server: tr == m.link.To, Version: state.VersionWithLevel("v1", state.MaxFeatureLevel),
		}})
		sessions := &Sessions{Node: tr.Node(), State: m, Handler: mux, Audit: m, Log: log}
		tr.HandleUsers(func(conn *transport.UserSession) { sessions.Serve(t.Context(), conn) })
	}
	m.Commit(t, state.RaiseFeatureLevel{Level: state.LevelTrust})
	return m
}

func request(name string, lifetime time.Duration) (*droverv1.CreateUserRequest, ed25519.PrivateKey) {
	public, key, _ := ed25519.GenerateKey(nil)
	return &droverv1.CreateUserRequest{Name: name, Role: "admin", Lifetime: durationpb.New(lifetime), PublicKey: public}, key
}

// create creates a user as root on ams.
func (m *mesh) create(t *testing.T, name string) transport.UserDialer {
	req, key := request(name, time.Hour)
	resp, err := m.service.CreateUser(authz.WithCaller(t.Context(), authz.Caller{Local: true, Node: "ams"}), req)
	require.NoError(t, err)
	require.Len(t, resp.GetServers(), 1)
	d := transport.UserDialer{Key: key, Authorities: x509.NewCertPool(), Node: resp.GetServers()[0].GetName(), Address: resp.GetServers()[0].GetAddress()}
	require.True(t, d.Authorities.AppendCertsFromPEM([]byte(resp.GetAuthorities())))
	return d
}

func TestACredentialCannotOutliveTheOneThatCreatedIt(t *testing.T) {
	m := newMesh(t)
	client := api.NewRemoteClient(m.create(t, "ann").Dial)
	defer client.Close()
	m.create(t, "cat")
	req, _ := request("bob", state.MaxUserLifetime)
	_, err := client.CreateUser(t.Context(), req)
	require.NoError(t, err)
	all, err := client.ListUsers(t.Context())
	require.NoError(t, err)
	require.Equal(t, "user:ann", all[1].GetCreatedBy())
	require.Equal(t, all[0].GetExpires().AsTime(), all[1].GetExpires().AsTime())

	revoked, err := m.service.RevokeUser(t.Context(), &droverv1.RevokeUserRequest{Name: all[0].GetId()})
	require.NoError(t, err)
	require.Len(t, revoked.GetUsers(), 2, "ann and bob, but not cat")
	require.Equal(t, "user ann, who created it, was revoked", revoked.GetUsers()[1].GetReason())

	var snapshot bytes.Buffer
	require.NoError(t, m.View().Snapshot(&snapshot))
	restored := state.New()
	require.NoError(t, restored.Restore(&snapshot))
	require.Equal(t, m.View().Users(), restored.View().Users())
}

func TestRevocationEndsOpenRequests(t *testing.T) {
	for reason, command := range map[string]state.Command{
		"was revoked: lost": state.RevokeUser{User: "ann", Reason: "lost"},
		"was removed":       state.ForgetNode{Name: "ams"},
	} {
		m := newMesh(t)
		d := m.create(t, "ann")
		conn, err := d.Dial(t.Context())
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		require.NoError(t, conn.SetDeadline(time.Now().Add(20*time.Second)))
		_, err = io.WriteString(conn, "GET /wait HTTP/1.1\r\nHost: agent\r\n\r\n")
		require.NoError(t, err)
		serving := <-m.entered

		m.Commit(t, command)
		_, err = io.ReadAll(conn)
		require.ErrorContains(t, err, reason)
		<-serving.Done()
		_, err = d.Dial(t.Context())
		require.ErrorAs(t, err, new(*transport.DeniedError))
		require.Equal(t, "user:ann", m.refusal.Load().Who)
		require.Contains(t, m.refusal.Load().From, "127.0.0.1:")
	}
}

func TestExpiryEndsASession(t *testing.T) {
	m := newMesh(t)
	d := m.create(t, "ann")
	req, key := request("bob", 2*time.Second)
	_, err := m.service.CreateUser(t.Context(), req)
	require.NoError(t, err)
	d.Key = key
	conn, err := d.Dial(t.Context())
	if err == nil { // a slow machine is refused at once
		defer conn.Close()
		_, err = io.ReadAll(conn)
	}
	require.ErrorContains(t, err, "the credential of user bob expired")
}

func TestRefusedConnections(t *testing.T) {
	m := newMesh(t)
	valid, plain := m.create(t, "ann"), m.link.From["ams"].Addr().String()
	for reason, change := range map[string]func(*transport.UserDialer){
		"does not know this credential": func(d *transport.UserDialer) { _, d.Key = request("", 0) },
		"it is not a server":            func(d *transport.UserDialer) { d.Address, d.Node = plain, "ams" },
		"node ams answered instead":     func(d *transport.UserDialer) { d.Address = plain },
		"a removed host":                func(d *transport.UserDialer) { d.Generation++ },
		"from another mesh":             func(d *transport.UserDialer) { d.Address = agenttest.NewLink(t).To.Addr().String() },
		"it has no quorum":              func(*transport.UserDialer) { m.noQuorum.Store(true) },
	} {
		d := valid
		change(&d)
		_, err := d.Dial(t.Context())
		require.ErrorContains(t, err, reason)
		m.noQuorum.Store(false)
	}

	busy := m.create(t, "bob")
	for range maxSessions {
		conn, err := busy.Dial(t.Context())
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
	}
	_, err := busy.Dial(t.Context())
	require.ErrorContains(t, err, "32 connections")
}

func TestInvalidUsersAreRefused(t *testing.T) {
	m := newMesh(t)
	for reason, change := range map[string]func(*droverv1.CreateUserRequest){
		"not viewer, operator or admin": func(r *droverv1.CreateUserRequest) { r.Role = "root" },
		"lower-case letters":            func(r *droverv1.CreateUserRequest) { r.Name = "../ann" },
		"at most 720h":                  func(r *droverv1.CreateUserRequest) { r.Lifetime = durationpb.New(721 * time.Hour) },
		"must be positive":              func(r *droverv1.CreateUserRequest) { r.Lifetime = nil },
		"site is empty":                 func(r *droverv1.CreateUserRequest) { r.Sites = []string{""} },
		"at most 32 namespaces":         func(r *droverv1.CreateUserRequest) { r.Namespaces = strings.Fields(strings.Repeat("a ", 33)) },
		"not an Ed25519 key":            func(r *droverv1.CreateUserRequest) { r.PublicKey = nil },
	} {
		req, _ := request("ann", time.Hour)
		change(req)
		_, err := m.service.CreateUser(t.Context(), req)
		require.ErrorContains(t, err, reason)
		require.Equal(t, api.InvalidArgument, api.AsError(err).Code)
	}
	_, err := m.service.RevokeUser(t.Context(), &droverv1.RevokeUserRequest{Name: "ann"})
	require.Equal(t, api.NotFound, api.AsError(err).Code)
}
