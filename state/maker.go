package state

import (
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A Maker is who created a token: the administrator of a node, or a user. The token ends with its maker.
type Maker struct {
	Node   string `json:"node,omitempty"`
	UserID string `json:"userID,omitempty"`
}

// gone returns why the maker's tokens admit nobody at that time, or "".
func (by Maker) gone(v View, at time.Time) (reason string) {
	if by.Node != "" && !table.Has(v.t.nodes, by.Node) {
		return unknownNode(clip(by.Node, maxName))
	}
	if u, ok := v.User(by.UserID); by.UserID != "" && (!ok || u.Unusable(at) != "") {
		return "the credential that made it is no longer valid"
	}
	return ""
}

// revokeMadeBy revokes the tokens with uses left whose maker matches.
func (m *Machine) revokeMadeBy(match func(Maker) bool, reason string) {
	for _, t := range table.All(m.t.tokens) {
		if t.Left() > 0 && match(t.Maker) {
			m.revoke(t, reason)
		}
	}
}
