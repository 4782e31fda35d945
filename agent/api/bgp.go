package api

import (
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// BGPSession is a node's session with one router, as part of its [Status].
type BGPSession struct {
	Peer   string    `json:"peer"`
	ASN    uint32    `json:"asn"`
	State  string    `json:"state"`           // as in RFC 4271, in lower case
	Since  time.Time `json:"since,omitzero"`  // when it was established
	Routes uint32    `json:"routes"`          // announced to the router
	BFD    string    `json:"bfd,omitempty"`   // up or down; "" without BFD
	Error  string    `json:"error,omitempty"` // why the node does not try to connect
}

// Established reports whether the session is up.
func (s BGPSession) Established() bool { return s.State == "established" }

func (s BGPSession) toProto() *droverv1.BgpSession {
	return &droverv1.BgpSession{Peer: s.Peer, Asn: s.ASN, State: s.State, Since: timeToProto(s.Since), Routes: s.Routes, Bfd: s.BFD, Error: s.Error}
}

func bgpSessionsFromProto(all []*droverv1.BgpSession) (sessions []BGPSession) {
	for _, s := range all {
		sessions = append(sessions, BGPSession{
			Peer: s.GetPeer(), ASN: s.GetAsn(), State: s.GetState(), Since: timeFromProto(s.GetSince()), Routes: s.GetRoutes(), BFD: s.GetBfd(), Error: s.GetError(),
		})
	}
	return sessions
}
