package history

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// pollInterval is how often the servers and the states of nodes are checked.
	pollInterval = time.Second
	// maxRetryDelay limits the pause after a failed submission, which doubles from pollInterval.
	maxRetryDelay = 16 * time.Second
	// submitTimeout allows for a slow link, and for a server that waits for a frozen pod.
	submitTimeout = 30 * time.Second
	// maxWait is how long a follower's read waits for a record.
	maxWait = 10 * time.Second
	// maxSkew is how far in the future a submitted record may lie. Later ones would never become the oldest, and never be evicted.
	maxSkew = time.Minute
	// The limits of a message between nodes, in bytes.
	maxRequest  = 1 << 20
	maxResponse = 4 << 20
	// compressFrom is the size from which a response is compressed. gzip needs a MiB of memory for each.
	compressFrom = 64 << 10
)

// Handler serves other nodes. Its connections must come from [api.Serve] on the mesh's transport.
func (s *Service) Handler(options ...connect.HandlerOption) (path string, h http.Handler) {
	return droverv1connect.NewHistoriesHandler(peerHandler{s}, connect.WithHandlerOptions(options...), connect.WithReadMaxBytes(maxRequest), connect.WithCompressMinBytes(compressFrom))
}

// at returns a client of a node's log.
func (s *Service) at(node string) droverv1connect.HistoriesClient {
	if node == s.Node {
		return peerHandler{s}
	}
	return droverv1connect.NewHistoriesClient(s.Peers, "http://"+node, connect.WithReadMaxBytes(maxResponse))
}

type peerHandler struct{ s *Service }

// Submit stores the caller's records. It skips any that speak for another node.
func (h peerHandler) Submit(ctx context.Context, req *droverv1.SubmitHistoryRequest) (*droverv1.SubmitHistoryResponse, error) {
	peer := api.PeerOf(ctx)
	if peer == "" {
		return nil, connect.NewError(connect.CodePermissionDenied, errors.New("only a node of the mesh may submit records"))
	}
	v := h.s.Quorum.View()
	node, _ := v.Node(peer)
	received := h.s.Events.Receive(peer, req.GetAfter(), req.GetRecords(), func(r *droverv1.HistoryRecord) bool {
		limitTime(r)
		if m := r.GetMove(); m != nil {
			committed, known := v.Migration(m.GetId())
			return m.GetFrom() == peer && (!known || committed.Source == peer)
		}
		e := r.GetEvent()
		e.Message = events.Clip(e.GetMessage())
		own := strings.HasPrefix(e.GetId(), peer+"/") && e.GetNode() == peer && (e.GetKind() == events.KindPod || e.GetName() == peer)
		return own || node.Server && strings.HasPrefix(e.GetId(), meshPrefix)
	})
	if !h.s.Events.Settle(ctx) {
		return nil, ctx.Err()
	}
	if err := h.s.Events.Flush(); err != nil { // the caller sends them again
		return nil, connect.NewError(connect.CodeUnavailable, err)
	}
	return &droverv1.SubmitHistoryResponse{Received: received}, nil
}

// limitTime gives the present time to a record from the future.
func limitTime(r *droverv1.HistoryRecord) {
	if time.Until(events.Time(r)) <= maxSkew {
		return
	}
	if m := r.GetMove(); m != nil {
		m.Ended = timestamppb.Now()
	} else {
		r.GetEvent().Time = timestamppb.Now()
	}
}

// Read reads this node's log.
func (h peerHandler) Read(ctx context.Context, req *droverv1.ReadHistoryRequest) (*droverv1.ReadHistoryResponse, error) {
	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	for {
		changed := h.s.Events.Changed()
		resp := h.s.Events.Read(req)
		if !req.GetWait() || len(resp.GetRecords()) > 0 || resp.GetGap() {
			return resp, nil
		}
		req.After = resp.GetPosition()
		select {
		case <-timeout.C:
			return resp, nil
		case <-changed:
		case <-ctx.Done():
		}
		if !h.s.Events.Settle(ctx) {
			return nil, ctx.Err()
		}
	}
}

// forward keeps one sender running for each other server, so that a slow one delays no other.
func (s *Service) forward(ctx context.Context) {
	var senders sync.WaitGroup
	defer senders.Wait()
	running := map[string]context.CancelFunc{}
	task.Loop{Every: pollInterval}.Run(ctx, func(context.Context) error {
		servers := s.servers()
		for server, stop := range running {
			if !slices.Contains(servers, server) {
				stop()
				delete(running, server)
			}
		}
		for _, server := range servers {
			if server != s.Node && running[server] == nil {
				sending, stop := context.WithCancel(ctx)
				running[server] = stop
				senders.Go(func() { s.send(sending, server) })
			}
		}
		return nil
	})
}

// send sends this node's records to a server until ctx ends.
func (s *Service) send(ctx context.Context, server string) {
	var received uint64
	asked, delay := false, pollInterval
	for s.Events.Settle(ctx) {
		changed, req := s.Events.Changed(), &droverv1.SubmitHistoryRequest{After: received}
		if asked { // the first request only asks what the server has
			if req.Records = s.Events.Own(received); len(req.GetRecords()) == 0 {
				select {
				case <-changed:
				case <-ctx.Done():
				}
				continue
			}
		}
		resp, err := s.submit(ctx, server, req)
		if err == nil {
			received, asked, delay = resp.GetReceived(), true, pollInterval
			continue
		}
		s.Log.Debug("could not send events to a server", "server", server, "err", err)
		task.Sleep(ctx, delay)
		delay = min(2*delay, maxRetryDelay)
		for s.states()[server] != gossip.Alive && task.Sleep(ctx, pollInterval) {
			delay = pollInterval
		}
	}
}

func (s *Service) submit(ctx context.Context, server string, req *droverv1.SubmitHistoryRequest) (*droverv1.SubmitHistoryResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	return s.at(server).Submit(ctx, req)
}
