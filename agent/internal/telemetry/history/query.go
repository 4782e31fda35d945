package history

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
)

// readTimeout is how long a query waits for a server.
const readTimeout = 4 * time.Second

var _ api.History = (*Service)(nil)

// ListEvents implements [api.History].
func (s *Service) ListEvents(ctx context.Context, req *droverv1.ListEventsRequest) (*droverv1.ListEventsResponse, error) {
	records, coverage, at := s.list(ctx, &droverv1.ReadHistoryRequest{Filter: req.GetFilter(), Limit: req.GetLimit()})
	return &droverv1.ListEventsResponse{Events: eventsOf(records), Coverage: coverage, Cursor: at.String()}, ctx.Err()
}

// ListMoves implements [api.History].
func (s *Service) ListMoves(ctx context.Context, req *droverv1.ListMovesRequest) (*droverv1.ListMovesResponse, error) {
	records, coverage, _ := s.list(ctx, &droverv1.ReadHistoryRequest{Filter: req.GetFilter(), Limit: req.GetLimit(), Moves: true})
	resp := &droverv1.ListMovesResponse{Coverage: coverage}
	for _, r := range records {
		resp.Moves = append(resp.Moves, r.GetMove())
	}
	return resp, ctx.Err()
}

func eventsOf(records []*droverv1.HistoryRecord) (all []*droverv1.Event) {
	for _, r := range records {
		all = append(all, r.GetEvent())
	}
	return all
}

// logs returns the nodes whose logs can answer a query, best first: this node if it is a server, the other servers that are
// alive, and else this node.
func (s *Service) logs() []string {
	servers, states := s.servers(), s.states()
	others := slices.DeleteFunc(slices.Clone(servers), func(name string) bool { return name == s.Node || states[name] != gossip.Alive })
	if slices.Contains(servers, s.Node) {
		return slices.Insert(others, 0, s.Node)
	}
	return append(others, s.Node)
}

// answer is what one log has said.
type answer = task.Answer[*droverv1.ReadHistoryResponse]

// list merges the logs, and returns the newest records, oldest first. This node's own log always answers.
func (s *Service) list(ctx context.Context, req *droverv1.ReadHistoryRequest) ([]*droverv1.HistoryRecord, *droverv1.HistoryCoverage, cursor) {
	nodes := s.logs()
	if source := s.latestSource(req); source != "" && !slices.Contains(nodes, source) {
		nodes = append(nodes, source)
	}
	answers := task.AskAll(ctx, nodes, task.Bounds{Timeout: readTimeout}, func(ctx context.Context, node string) (*droverv1.ReadHistoryResponse, error) {
		return s.at(node).Read(ctx, req)
	})
	records, truncated := merge(answers, int(req.GetLimit()))
	coverage := s.coverage(answers)
	coverage.Truncated = truncated
	best := answers[slices.IndexFunc(answers, func(a answer) bool { return a.Err == nil })]
	return records, coverage, cursor{best.Node, best.Value.GetPosition()}
}

// latestSource returns the source of the latest move that a request asks for, if that node is alive. The servers may not have its
// report yet.
func (s *Service) latestSource(req *droverv1.ReadHistoryRequest) string {
	f := req.GetFilter()
	for _, m := range slices.Backward(s.Quorum.View().Migrations()) {
		if !m.Phase.Open() && cmp.Or(f.GetMove(), m.ID) == m.ID && cmp.Or(f.GetPod(), m.Pod) == m.Pod && s.states()[m.Source] == gossip.Alive {
			return m.Source
		}
	}
	return ""
}

// merge keeps the highest revision of each record, and of those the newest that fit into a response.
func merge(answers []answer, limit int) (records []*droverv1.HistoryRecord, truncated bool) {
	byKey := map[string]*droverv1.HistoryRecord{}
	for _, a := range answers {
		truncated = truncated || a.Value.GetTruncated()
		for _, r := range a.Value.GetRecords() {
			if known := byKey[events.Key(r)]; known == nil || r.GetRevision() > known.GetRevision() {
				byKey[events.Key(r)] = r
			}
		}
	}
	records = slices.SortedFunc(maps.Values(byKey), func(a, b *droverv1.HistoryRecord) int {
		return cmp.Or(events.Time(a).Compare(events.Time(b)), cmp.Compare(events.Key(a), events.Key(b)))
	})
	size := 0
	for i, r := range slices.Backward(records) {
		if size += proto.Size(r); size > events.MaxResponse || limit > 0 && len(records)-i > limit {
			return records[i+1:], true
		}
	}
	return records, truncated
}

// coverage says how far back the answers go, and whose records they may lack.
func (s *Service) coverage(answers []answer) *droverv1.HistoryCoverage {
	c, servers := new(droverv1.HistoryCoverage), s.servers()
	heard, problems, fromServer := map[string]bool{}, map[string]string{}, false
	for _, a := range answers {
		switch {
		case connect.CodeOf(a.Err) == connect.CodeUnimplemented:
			problems[a.Node] = "its agent is too old to keep a history"
			continue
		case a.Err != nil:
			problems[a.Node] = "it does not answer"
			continue
		case a.Value.GetProblem() != "":
			problems[a.Node] = "it can't write its history: " + a.Value.GetProblem()
		}
		heard[a.Node] = true
		for _, source := range a.Value.GetSources() {
			heard[source] = true
		}
		isServer := slices.Contains(servers, a.Node)
		if since := a.Value.GetSince(); c.GetSince() == nil || isServer && since.AsTime().Before(c.GetSince().AsTime()) {
			c.Since = since
		}
		fromServer = fromServer || isServer
	}
	states := s.states()
	for _, n := range s.Quorum.View().Nodes() {
		reason := problems[n.Name]
		switch {
		case reason != "":
		case states[n.Name] == gossip.Left:
			reason = "its agent has stopped"
		case states[n.Name] != gossip.Alive:
			reason = "it does not answer"
		case heard[n.Name]:
			continue
		case fromServer:
			reason = "it has sent none, so its agent may be too old"
		default:
			reason = noServer
		}
		c.Missing = append(c.Missing, &droverv1.MissingNode{Node: n.Name, Reason: reason})
	}
	return c
}
