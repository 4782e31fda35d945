package bgp

import (
	"context"
	"strings"

	gobgp "github.com/osrg/gobgp/v4/api"

	"github.com/drover-mesh/drover/agent/api"
)

// Sessions describes the session with each peer, in the order of the configuration.
func (s *Speaker) Sessions(ctx context.Context) (sessions []api.BGPSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.peers {
		session := api.BGPSession{Peer: p.Address.String(), ASN: p.ASN, State: "idle"}
		err, tried := s.added[p.Address]
		if !tried || s.server == nil {
			session.Error = "the agent has not caught up with the mesh"
		} else if err == nil {
			request := &gobgp.ListPeerRequest{Address: session.Peer, EnableAdvertised: true}
			err = s.server.ListPeer(ctx, request, func(peer *gobgp.Peer) { describe(&session, peer) })
		}
		if err != nil {
			session.Error = err.Error()
		}
		sessions = append(sessions, session)
	}
	return sessions
}

func describe(session *api.BGPSession, peer *gobgp.Peer) {
	session.State = strings.ToLower(strings.TrimPrefix(peer.GetState().GetSessionState().String(), "SESSION_STATE_"))
	if peer.GetBfd().GetEnabled() {
		session.BFD = "down"
		if peer.GetState().GetBfdState().GetSessionState() == gobgp.BfdSessionState_BFD_SESSION_STATE_UP {
			session.BFD = "up"
		}
	}
	if session.Established() {
		session.Since = peer.GetTimers().GetState().GetUptime().AsTime()
		for _, family := range peer.GetAfiSafis() {
			session.Routes += uint32(family.GetState().GetAdvertised())
		}
	}
}
