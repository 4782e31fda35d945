package history

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

const (
	// overlap is how far a follower goes back when it changes to another log, where the same events arrived at other times.
	overlap = 10 * time.Second
	// maxCursor limits a cursor, in bytes. It has a node's name and a number.
	maxCursor = 128

	noServer = "no server with a history answers"
)

// cursor is a position in one node's log. The zero cursor means now.
type cursor struct {
	node     string
	position uint64
}

func (c cursor) String() string { return c.node + ":" + strconv.FormatUint(c.position, 10) }

func parseCursor(text string) (cursor, error) {
	if text == "" {
		return cursor{}, nil
	}
	node, number, _ := strings.Cut(text, ":")
	position, err := strconv.ParseUint(number, 10, 63)
	if err != nil || node == "" || position == 0 || len(text) > maxCursor {
		return cursor{}, api.Errorf(api.InvalidArgument, "following events", "%.40q is not a cursor", text).WithCure("use the cursor of an earlier response")
	}
	return cursor{node, position}, nil
}

// WatchEvents implements [api.History].
func (s *Service) WatchEvents(ctx context.Context, req *droverv1.WatchEventsRequest, send func(*droverv1.WatchEventsResponse) error) error {
	at, err := parseCursor(req.GetCursor())
	for wait := false; err == nil; wait = true {
		var resp *droverv1.WatchEventsResponse
		if resp, at, err = s.next(ctx, req.GetFilter(), at, wait); err == nil {
			err = send(resp)
		}
	}
	return err
}

// next returns the events after a cursor. It stays with the cursor's server while that answers.
func (s *Service) next(ctx context.Context, filter *droverv1.HistoryFilter, at cursor, wait bool) (*droverv1.WatchEventsResponse, cursor, error) {
	nodes, servers := s.logs(), s.servers()
	if i := slices.Index(nodes, at.node); i > 0 && slices.Contains(servers, at.node) {
		nodes = slices.Insert(slices.Delete(nodes, i, i+1), 0, at.node)
	}
	if at.node != "" && at.node != s.Node && !slices.Contains(servers, s.Node) { // wait for a server rather than give up its cursor
		nodes = nodes[:len(nodes)-1]
	}
	for _, node := range nodes {
		req := &droverv1.ReadHistoryRequest{Filter: filter, Follow: true, After: at.position, Wait: wait && node == at.node}
		changed := at.node != "" && node != at.node
		if changed {
			req.After = max(at.position, uint64(overlap)+1) - uint64(overlap)
		}
		read, err := s.read(ctx, node, req)
		if err != nil {
			continue
		}
		now := cursor{node, read.GetPosition()}
		resp := &droverv1.WatchEventsResponse{Events: eventsOf(read.GetRecords()), Cursor: now.String()}
		switch {
		case read.GetGap():
			resp.Gap = "the history has evicted events that were not read yet"
		case !slices.Contains(servers, node) && node != at.node:
			resp.Gap = noServer + ", so only the events of " + node + " follow"
		case changed:
			resp.Gap = fmt.Sprintf("events now come from the history on %s instead of %s", node, at.node)
		}
		return resp, now, ctx.Err()
	}
	return nil, at, cmp.Or[error](ctx.Err(), api.Errorf(api.Unavailable, "following events", noServer).WithCure("see drover status"))
}

func (s *Service) read(ctx context.Context, node string, req *droverv1.ReadHistoryRequest) (*droverv1.ReadHistoryResponse, error) {
	timeout := readTimeout
	if req.GetWait() {
		timeout += 2 * maxWait // a frozen pod can prolong the wait
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return s.at(node).Read(ctx, req)
}
