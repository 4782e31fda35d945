// Package bgp announces the addresses of a node's pods and of Services to routers. It only connects out, accepts no routes, and
// changes nothing in the kernel.
//
// The routes follow the committed state, so a move never waits for a router. It need not: both ends forward packets to the
// pod's owner, whichever of their routes a router uses.
package bgp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	gobgp "github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/server"

	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// Config is what a [Speaker] is built from.
type Config struct {
	BGP      configs.BGP
	Node     string
	RouterID netip.Addr
	// ServesServices reports whether the node can forward to the mesh's Services.
	ServesServices func() bool
	State          follow.State
	Log            *slog.Logger
}

// A Speaker keeps a node's BGP sessions.
type Speaker struct {
	config    Config
	peers     []configs.BGPPeer
	announced routes
	serverLog silenceable

	mu     sync.Mutex
	server *server.BgpServer    // nil until it has started
	added  map[netip.Addr]error // the result of the last attempt to add each peer
}

// New returns a speaker that does nothing until it runs.
func New(c Config) *Speaker {
	return &Speaker{config: c, peers: c.BGP.PeersOf(c.Node), announced: routes{}, serverLog: silenceable{Handler: c.Log.Handler()}, added: map[netip.Addr]error{}}
}

// Run announces routes until ctx ends, or returns at once if the node has no peers. The state must be current, because routers
// drop the routes of the previous agent that this one does not repeat.
func (s *Speaker) Run(ctx context.Context) {
	if len(s.peers) == 0 {
		return
	}
	defer s.stop(context.WithoutCancel(ctx))
	planner := newPlanner(s.config)
	(&follow.Loop[routes]{
		Name: "BGP", State: s.config.State, Apply: s.apply, Every: time.Second, Log: s.config.Log,
		Plan: func(v state.View) routes { return planner.plan(v, time.Now()) },
	}).Run(ctx)
}

func (s *Speaker) apply(ctx context.Context, want routes) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server == nil {
		if err := s.start(ctx); err != nil {
			return err
		}
	}
	// Routes come first, so that a new session has all of them before its End-of-RIB.
	if err := s.announce(want); err != nil {
		return err
	}
	var errs []error
	for _, p := range s.peers {
		if err, tried := s.added[p.Address]; !tried || err != nil {
			s.added[p.Address] = s.addPeer(ctx, p)
			errs = append(errs, s.added[p.Address])
		}
	}
	return errors.Join(errs...)
}

func (s *Speaker) start(ctx context.Context) error {
	const noListener = -1
	srv := server.NewBgpServer(server.LoggerOption(slog.New(&s.serverLog), nil))
	go srv.Serve() // Stop waits for it
	err := srv.StartBgp(ctx, &gobgp.StartBgpRequest{
		Global: &gobgp.Global{Asn: s.config.BGP.ASN, RouterId: s.config.RouterID.String(), ListenPort: noListener},
	})
	if err == nil {
		err = importNothing(ctx, srv)
	}
	if err != nil {
		srv.Stop()
		return fmt.Errorf("starting BGP: %w", err)
	}
	s.server = srv
	return nil
}

// importNothing keeps the node from passing one router's routes to another. GoBGP applies the import policy to local routes too.
func importNothing(ctx context.Context, srv *server.BgpServer) error {
	local := &gobgp.Policy{Name: "local", Statements: []*gobgp.Statement{{
		Conditions: &gobgp.Conditions{RouteType: gobgp.Conditions_ROUTE_TYPE_LOCAL},
		Actions:    &gobgp.Actions{RouteAction: gobgp.RouteAction_ROUTE_ACTION_ACCEPT},
	}}}
	if err := srv.AddPolicy(ctx, &gobgp.AddPolicyRequest{Policy: local}); err != nil {
		return err
	}
	return srv.SetPolicyAssignment(ctx, &gobgp.SetPolicyAssignmentRequest{Assignment: &gobgp.PolicyAssignment{
		Direction: gobgp.PolicyDirection_POLICY_DIRECTION_IMPORT, Policies: []*gobgp.Policy{local}, DefaultAction: gobgp.RouteAction_ROUTE_ACTION_REJECT,
	}})
}

// stop leaves the routes with the routers that support graceful restart, because pods outlive the agent.
func (s *Speaker) stop(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server == nil {
		return
	}
	if err := s.server.StopBgp(ctx, &gobgp.StopBgpRequest{AllowGracefulRestart: true}); err != nil {
		s.config.Log.Warn("stopping BGP", "err", err)
	}
	s.serverLog.muted.Store(true) // only Stop ends BFD, and it logs an error because BGP has already stopped
	s.server.Stop()
	s.server = nil
}

// silenceable is a log that can be turned off.
type silenceable struct {
	slog.Handler
	muted atomic.Bool
}

// Enabled implements [slog.Handler].
func (l *silenceable) Enabled(ctx context.Context, level slog.Level) bool {
	return !l.muted.Load() && l.Handler.Enabled(ctx, level)
}

// announce sends what differs from the last call.
func (s *Speaker) announce(want routes) error {
	for prefix, rank := range want {
		if old, ok := s.announced[prefix]; ok && old == rank {
			continue
		}
		path, err := pathTo(prefix, rank, s.config.BGP.Communities)
		if err == nil {
			_, err = s.server.AddPath(apiutil.AddPathRequest{Paths: []*apiutil.Path{path}})
		}
		if err != nil {
			return fmt.Errorf("announcing %s: %w", prefix, err)
		}
		s.announced[prefix] = rank
	}
	for prefix, rank := range s.announced {
		if _, ok := want[prefix]; ok {
			continue
		}
		path, err := pathTo(prefix, rank, nil)
		if err == nil {
			err = s.server.DeletePath(apiutil.DeletePathRequest{Paths: []*apiutil.Path{path}})
		}
		if err != nil {
			return fmt.Errorf("withdrawing %s: %w", prefix, err)
		}
		delete(s.announced, prefix)
	}
	return nil
}
