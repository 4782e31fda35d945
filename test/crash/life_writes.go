package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/lab"
)

// A writer adds values to a set in a Redis, and remembers which were acknowledged.
type writer struct {
	pod    string
	client *redis.Client
	pause  time.Duration // between two writes

	mu      sync.Mutex
	acked   map[string]time.Time
	address string // a new pod may have another
}

func newWriter(g *ground, p api.Pod, pause time.Duration) *writer {
	logging.Disable()
	w := &writer{pod: p.Name, pause: pause, address: p.Address, acked: map[string]time.Time{}}
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		w.mu.Lock()
		address := net.JoinHostPort(w.address, "6379")
		w.mu.Unlock()
		return g.Dialer(lab.ClientSite)(ctx, network, address)
	}
	w.client = redis.NewClient(&redis.Options{Addr: net.JoinHostPort(p.Address, "6379"), Dialer: dial, MaxRetries: -1, DialTimeout: 2 * time.Second})
	return w
}

func (w *writer) run(ctx context.Context) {
	defer w.client.Close()
	for n := 0; task.Pause(ctx, w.pause) == nil; n++ {
		if value := fmt.Sprintf("write-%08d", n); w.client.SAdd(ctx, "writes", value).Err() == nil {
			w.mu.Lock()
			w.acked[value] = time.Now()
			w.mu.Unlock()
		}
	}
}

// audit looks for acknowledged writes that a pod lacks. It returns an error if it can't tell yet.
func (e *edge) audit(ctx context.Context, w *writer) error {
	address := e.pod(ctx, w.pod).Address
	w.mu.Lock()
	w.address = cmp.Or(address, w.address)
	lost := maps.Clone(w.acked)
	w.mu.Unlock()
	has, err := w.client.SMembers(ctx, "writes").Result()
	if err != nil || len(lost) == 0 {
		return fmt.Errorf("%s does not serve its client: %w", w.pod, err)
	}
	for _, value := range has {
		delete(lost, value)
	}
	if len(lost) == 0 {
		return nil
	}
	err = until(ctx, settleWithin, func(ctx context.Context) error { return e.excuse(ctx, w.pod, lost) })
	if e.found(&e.report.LostAck, fmt.Sprintf("%s lost %d acknowledged writes", w.pod, len(lost)), err); err == nil {
		fmt.Fprintf(e.out, "      %s lost %d writes in a failover, as reported; a copy has them\n", w.pod, len(lost))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.acked, func(value string, _ time.Time) bool { return !lost[value].IsZero() })
	return nil
}

// reportedLoss matches the event of a failover from a lost node, and the time of the standby.
var reportedLoss = regexp.MustCompile(`is lost.*(?:frozen copy|after (\S+ \S+) UTC)`)

// excuse returns nil if each write was lost with a node, within the time that an event names, and is still on that node's disk.
func (e *edge) excuse(ctx context.Context, pod string, lost map[string]time.Time) error {
	history, err := e.Client(e.server()).ListEvents(ctx, &droverv1.ListEventsRequest{})
	if err != nil {
		return err
	}
	var kept strings.Builder
	for _, s := range e.Sites() {
		out, _ := e.Exec(ctx, s.Name, "grep", "-rhas", "write-", "/var/lib/drover/copies").Output() // fails if there is none
		kept.Write(out)
	}
	for _, value := range slices.Sorted(maps.Keys(lost)) {
		covers := func(event *droverv1.Event) bool {
			match := reportedLoss.FindStringSubmatch(event.GetMessage())
			if event.GetReason() != "FailedOver" || event.GetName() != pod || match == nil {
				return false
			}
			since, _ := time.Parse(time.DateTime, match[1])
			return lost[value].Before(event.GetTime().AsTime()) && (lost[value].After(since) || since.After(time.Now())) // a clock was ahead
		}
		if !slices.ContainsFunc(history.GetEvents(), covers) {
			return fmt.Errorf("no node was reported lost with %s of %s", value, lost[value].Format("15:04:05.000"))
		}
		if !strings.Contains(kept.String(), value) {
			return fmt.Errorf("no copy has %s", value)
		}
	}
	return nil
}
