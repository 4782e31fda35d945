package objects

import (
	"context"
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
)

// maxRecorded keeps one large request from evicting the rest of the history.
const maxRecorded = 100

// record leaves an event for each object that a request has changed. detail follows the action in its message.
func (s *Service) record(ctx context.Context, reason, detail string, changes ...*droverv1.ObjectChange) {
	by := ""
	if caller, _ := authz.CallerOf(ctx); caller.User != "" {
		by = " by user " + caller.User
	} else if caller.Node != "" {
		by = " on request at " + caller.Node
	}
	recorded := 0
	for _, c := range changes {
		if c.GetAction() == api.ObjectUnchanged {
			continue
		}
		if recorded++; recorded <= maxRecorded {
			ref := c.GetObject()
			key := state.ObjectKey{Kind: state.ObjectKind(ref.GetKind()), Namespace: ref.GetNamespace(), Name: ref.GetName()}
			s.Events.Emit(events.Event{Type: events.Normal, Reason: reason, Object: key, Message: c.GetAction() + detail + by})
		}
	}
	if recorded > maxRecorded {
		s.Events.Emit(events.Event{Type: events.Normal, Reason: reason, Message: fmt.Sprintf("%d more objects changed%s", recorded-maxRecorded, by)})
	}
}
