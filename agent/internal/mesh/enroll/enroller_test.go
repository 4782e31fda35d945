package enroll

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// testMesh is a mesh that hosts can join. It has the bootstrap server ams, a real transport on loopback, and an in-memory
// state.
type testMesh struct {
	t *testing.T
	agenttest.Instant
	dir  string
	log  *logBuffer
	ams  *testNode
	stop func() // stops ams
}

// testNode is a running node of a testMesh.
type testNode struct {
	*transport.Transport
	identity *transport.Identity
	enroller *Enroller
	revoked  *Revocations
}

// logBuffer collects log output.
type logBuffer struct {
	mu   sync.Mutex
	text string
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text += string(p)
	return len(p), nil
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text
}

func newTestMesh(t *testing.T) *testMesh {
	w := &testMesh{t: t, Instant: agenttest.Instant{Machine: state.New()}, dir: t.TempDir(), log: &logBuffer{}}
	require.NoError(t, transport.Found(w.identityOf("ams"), "test", "ams"))
	w.ams, w.stop = w.open("ams", netip.MustParseAddrPort("127.0.0.1:0"), w)
	t.Cleanup(func() { w.stop() })
	w.propose(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	w.register(w.ams)
	return w
}

func (w *testMesh) identityOf(node string) string { return filepath.Join(w.dir, node) }

// open starts a node that already has an identity. It also returns a function that stops the node.
func (w *testMesh) open(node string, addr netip.AddrPort, l cluster.State) (*testNode, func()) {
	w.t.Helper()
	id, err := transport.LoadIdentity(w.identityOf(node))
	require.NoError(w.t, err)
	log := slog.New(slog.NewTextHandler(w.log, nil))
	revoked := LoadRevocations(filepath.Join(w.dir, node+"-revoked.json"), w.View, log)
	tr, err := transport.Listen(transport.Config{
		Addr: addr, Identity: id, Log: log, Revoked: revoked.Reason, MemberKey: revoked.MemberKey,
		Resolve: func(name string) (netip.AddrPort, error) {
			n, ok := w.View().Node(name)
			if !ok {
				return netip.AddrPort{}, errors.New("no such node")
			}
			return n.Addr, nil
		},
	})
	require.NoError(w.t, err)
	e := &Enroller{Node: node, Identity: tr.Identity, State: l, Log: log, Settings: func() transport.Settings {
		return transport.Settings{
			PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), OverlayVNI: 4088, OverlayPort: 4789,
			Gossip: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:7946")},
		}
	}}
	ctx, cancel := context.WithCancel(context.Background())
	var parts sync.WaitGroup
	parts.Go(func() { _ = e.Serve(ctx, tr.Listener(transport.Enrol)) })
	parts.Go(func() { revoked.Enforce(ctx, w, tr) })
	var once sync.Once
	return &testNode{Transport: tr, identity: id, enroller: e, revoked: revoked}, func() {
		once.Do(func() {
			cancel()
			_ = tr.Close()
			parts.Wait()
		})
	}
}

func (w *testMesh) propose(c state.Command) state.Result {
	w.t.Helper()
	r, err := w.Propose(w.t.Context(), c)
	require.NoError(w.t, err)
	require.True(w.t, r.OK, r.Reason)
	return r
}

func (w *testMesh) register(n *testNode) {
	w.t.Helper()
	w.propose(state.RegisterNode{Node: state.Node{Name: n.Node(), Site: "here", Addr: n.Addr(), Enrols: n.identity.Authority != nil}})
}

// token creates a token that is valid for an hour.
func (w *testMesh) token(edit func(*state.CreateToken)) transport.Token {
	w.t.Helper()
	token := transport.NewToken(w.ams.identity.Fingerprint())
	c := state.CreateToken{ID: token.ID(), Hash: token.Hash(), Uses: 1, Created: time.Now(), Expires: time.Now().Add(time.Hour)}
	if edit != nil {
		edit(&c)
	}
	w.propose(c)
	return token
}

func (w *testMesh) join(token transport.Token, node string, timeout time.Duration) (*transport.Admission, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(w.t, err)
	return w.joinWith(transport.JoinConfig{Token: token, Addr: w.ams.Addr(), Node: node, Key: key}, timeout)
}

func (w *testMesh) joinWith(c transport.JoinConfig, timeout time.Duration) (*transport.Admission, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return transport.Join(ctx, c)
}

// addNode joins a host and starts it.
func (w *testMesh) addNode(node string, server bool) *testNode {
	w.t.Helper()
	a, err := w.join(w.token(func(c *state.CreateToken) { c.Server = server }), node, 20*time.Second)
	require.NoError(w.t, err)
	require.NoError(w.t, a.Write(w.identityOf(node)))
	n, stop := w.open(node, netip.MustParseAddrPort("127.0.0.1:0"), w)
	w.t.Cleanup(stop)
	w.register(n)
	return n
}

func TestHostsJoin(t *testing.T) {
	w := newTestMesh(t)
	fra, nyc := w.addNode("fra", true), w.addNode("nyc", false)
	require.NotNil(t, fra.identity.Authority, "a server can enrol others")
	require.Nil(t, nyc.identity.Authority)
	require.EqualValues(t, 1, nyc.identity.Generation)
	for from, to := range map[*testNode]string{w.ams: "nyc", nyc: "fra", fra: "ams"} {
		conn, err := from.Dial(t.Context(), to, transport.Enrol)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	}
	require.Contains(t, w.log.String(), "enrolled a node")

	// After the bootstrap server stops, nyc refers the next host to fra, which admits it.
	w.stop()
	token := w.token(nil)
	_, key, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	a, err := w.joinWith(transport.JoinConfig{Token: token, Addr: nyc.Addr(), Node: "sin", Key: key}, 30*time.Second)
	require.NoError(t, err)
	require.Equal(t, "fra", a.By)
}

// Each case must be refused with the right reason and code, and logged.
func TestJoinIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		token func(w *testMesh) transport.Token
		node  string
		code  api.Code
		why   string
		quiet bool // the request never reaches the server
	}{
		"unknown":  {func(w *testMesh) transport.Token { return transport.NewToken(w.ams.identity.Fingerprint()) }, "gru", api.NotFound, "is not known to this mesh", false},
		"expired":  {func(w *testMesh) transport.Token { return w.token(expired) }, "gru", api.FailedPrecondition, "expired at", false},
		"used":     {func(w *testMesh) transport.Token { return w.used("sin") }, "gru", api.FailedPrecondition, "is used up: node sin joined with it", false},
		"its name": {func(w *testMesh) transport.Token { return w.used("gru") }, "gru", api.FailedPrecondition, "is used up: node gru joined with it", false},
		"revoked": {func(w *testMesh) transport.Token {
			token := w.token(nil)
			w.propose(state.RevokeToken{ID: token.ID(), Reason: "by an operator at ams"})
			return token
		}, "gru", api.FailedPrecondition, "was revoked: by an operator at ams", false},
		"for another name": {func(w *testMesh) transport.Token { return w.token(func(c *state.CreateToken) { c.Node = "sin" }) },
			"gru", api.FailedPrecondition, "admits only a node of the name sin", false},
		"node is alive":         {func(w *testMesh) transport.Token { return w.token(nil) }, "ams", api.FailedPrecondition, "the mesh has a node ams already", false},
		"node is enrolled":      {func(w *testMesh) transport.Token { w.used("gru"); return w.token(nil) }, "gru", api.FailedPrecondition, "the mesh has a node gru already", false},
		"no name":               {func(w *testMesh) transport.Token { return w.token(nil) }, "", api.InvalidArgument, `node name ""`, false},
		"name that is a path":   {func(w *testMesh) transport.Token { return w.token(nil) }, "../gru", api.InvalidArgument, `node name "../gru"`, false},
		"name in capitals":      {func(w *testMesh) transport.Token { return w.token(nil) }, "GRU", api.InvalidArgument, `node name "GRU"`, false},
		"name of a domain":      {func(w *testMesh) transport.Token { return w.token(nil) }, "gru.example", api.InvalidArgument, `node name "gru.example"`, false},
		"token of another mesh": {func(w *testMesh) transport.Token { return transport.NewToken(transport.Fingerprint{}) }, "gru", api.FailedPrecondition, "not of the mesh that made the token", true},
		"of a node that was removed": {func(w *testMesh) transport.Token {
			token := w.token(func(c *state.CreateToken) { c.Uses = 2 })
			_, err := w.join(token, "sin", 20*time.Second)
			require.NoError(w.t, err)
			w.propose(state.ForgetNode{Name: "sin", At: time.Now()})
			return token
		}, "gru", api.FailedPrecondition, "was revoked: node sin, which joined with it, was removed", false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestMesh(t)
			token := c.token(w)
			_, err := w.join(token, c.node, 20*time.Second)
			var refused *transport.JoinError
			require.ErrorAs(t, err, &refused)
			require.Contains(t, refused.Why, c.why)
			require.Equal(t, string(c.code), refused.Code)
			require.False(t, refused.Unknown)
			if !c.quiet {
				require.Contains(t, w.log.String(), "refused to enrol a node")
				require.Contains(t, w.log.String(), "from=127.0.0.1:")
			}
			require.NotContains(t, w.log.String(), token.String())
		})
	}
}

func expired(c *state.CreateToken) {
	c.Created, c.Expires = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Second)
}

// used returns a single-use token with which a host has already joined.
func (w *testMesh) used(node string) transport.Token {
	token := w.token(nil)
	_, err := w.join(token, node, 20*time.Second)
	require.NoError(w.t, err)
	return token
}

func TestJoinWithWrongClockIsRefused(t *testing.T) {
	w := newTestMesh(t)
	token := w.token(nil)
	_, key, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	request := certificateRequest(t, key)
	_, err = w.ams.enroller.answer(t.Context(), requester{}, transport.EnrolRequest{
		Secret: token.Secret[:], Node: "gru", Request: request, Time: time.Now().Add(-2 * time.Hour),
	})
	require.ErrorContains(t, err, "behind")
	tok, _ := w.View().Token(token.ID())
	require.Equal(t, 1, tok.Left(), "the token is not used up")
}

func TestSingleUseTokenAdmitsOneHost(t *testing.T) {
	w := newTestMesh(t)
	token := w.token(nil)
	const hosts = 6
	errs := make(chan error, hosts)
	for i := range hosts {
		go func() {
			_, err := w.join(token, fmt.Sprintf("host-%d", i), 20*time.Second)
			errs <- err
		}()
	}
	won := 0
	for range hosts {
		err := <-errs
		if err == nil {
			won++
			continue
		}
		require.ErrorContains(t, err, "is used up")
	}
	require.Equal(t, 1, won)
	tok, _ := w.View().Token(token.ID())
	require.Len(t, tok.Used, 1)
}

// crashing is a state whose server crashes after it commits the use of a token, and before it responds.
type crashing struct {
	cluster.State
	once  sync.Once
	crash func()
}

func (c *crashing) Propose(ctx context.Context, command state.Command) (state.Result, error) {
	r, err := c.State.Propose(ctx, command)
	if _, use := command.(state.UseToken); use {
		c.once.Do(c.crash)
	}
	return r, err
}

func TestJoinSurvivesServerCrash(t *testing.T) {
	w := newTestMesh(t)
	addr := w.ams.Addr()
	w.stop()
	var stop, stopAgain func()
	up := make(chan struct{})
	var again sync.WaitGroup
	_, stop = w.open("ams", addr, &crashing{State: w, crash: func() {
		again.Go(func() { // in the background, because stop waits for this handler
			stop()
			_, stopAgain = w.open("ams", addr, w)
			close(up)
		})
	}})
	token := w.token(nil)
	a, err := w.join(token, "gru", 40*time.Second)
	<-up
	t.Cleanup(stopAgain)
	again.Wait()
	require.NoError(t, err)
	require.Equal(t, "ams", a.By)
	tok, _ := w.View().Token(token.ID())
	require.Len(t, tok.Used, 1)
	require.Zero(t, tok.Left())
}

// unsure is a state that commits a command but reports an unknown outcome.
type unsure struct {
	cluster.State
	mu   sync.Mutex
	left int
}

func (u *unsure) Propose(ctx context.Context, command state.Command) (state.Result, error) {
	r, err := u.State.Propose(ctx, command)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.left--; u.left >= 0 {
		return state.Result{}, errors.New("the outcome is unknown")
	}
	return r, err
}

func TestJoinRetriesUnknownOutcome(t *testing.T) {
	w := newTestMesh(t)
	w.ams.enroller.State = &unsure{State: w, left: 2}
	token := w.token(nil)
	_, err := w.join(token, "gru", 30*time.Second)
	require.NoError(t, err)
	tok, _ := w.View().Token(token.ID())
	require.Len(t, tok.Used, 1)

	w.ams.enroller.State = &unsure{State: w, left: 1000}
	_, key, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	ctx, giveUp := context.WithTimeout(t.Context(), time.Minute)
	defer giveUp()
	token = w.token(nil)
	_, err = transport.Join(ctx, transport.JoinConfig{Token: token, Addr: w.ams.Addr(), Node: "sin", Key: key, Waiting: func(string) {
		if tok, _ := w.View().Token(token.ID()); len(tok.Used) > 0 { // only a request that was sent can have an unknown outcome
			giveUp()
		}
	}})
	var failed *transport.JoinError
	require.ErrorAs(t, err, &failed)
	require.True(t, failed.Unknown)
	require.Equal(t, string(api.Unavailable), failed.Code)
}

func TestJoinFailsWithoutAuthorityKey(t *testing.T) {
	w := newTestMesh(t)
	nyc := w.addNode("nyc", false)
	w.stop()
	w.propose(state.ForgetNode{Name: "ams", At: time.Now()})
	token := transport.NewToken(w.ams.identity.Fingerprint())
	_, key, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	_, err = w.joinWith(transport.JoinConfig{Token: token, Addr: nyc.Addr(), Node: "sin", Key: key}, 20*time.Second)
	require.ErrorContains(t, err, "has the key of the mesh's authority")
}
