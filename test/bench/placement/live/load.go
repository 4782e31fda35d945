package live

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/workload"
)

// The load is 100 requests a second. It does not grow when answers come sooner, so the bytes of two periods can be compared.
const (
	visitors       = 50
	visitInterval  = 500 * time.Millisecond
	requestTimeout = 30 * time.Second
	maxAnswer      = 256 // bytes
)

// load is a set of clients that each visit their own page.
type load struct {
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu           sync.Mutex
	latencies    []time.Duration
	failed       int
	firstFailure string
}

// startLoad waits until the service answers, and then starts the clients.
func startLoad(ctx context.Context, dial workload.Dialer, url string) (*load, error) {
	ready, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	first := newVisitor(dial, url+"/first")
	defer first.client.CloseIdleConnections()
	for err := first.visit(ready); err != nil; err = first.visit(ready) {
		if task.Pause(ready, visitInterval) != nil {
			return nil, fmt.Errorf("the service does not answer: %w", err)
		}
	}
	l := new(load)
	var going context.Context
	going, l.cancel = context.WithCancel(ctx)
	for i := range visitors {
		l.running.Go(func() {
			v := newVisitor(dial, fmt.Sprint(url, "/", i))
			defer v.client.CloseIdleConnections()
			next := time.Now().Add(time.Duration(i) * visitInterval / visitors)
			for task.Pause(going, time.Until(next)) == nil {
				start := time.Now()
				err := v.visit(ctx) // stop lets it finish, so that a hanging request counts as failed
				l.record(time.Since(start), err)
				next = next.Add(time.Since(next).Truncate(visitInterval) + visitInterval) // a pause must not bunch the clients
			}
		})
	}
	return l, nil
}

func (l *load) record(latency time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.failed, l.firstFailure = l.failed+1, cmp.Or(l.firstFailure, err.Error())
		return
	}
	l.latencies = append(l.latencies, latency)
}

// take returns the response times since its last call.
func (l *load) take() (latencies []time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	latencies, l.latencies = l.latencies, nil
	return latencies
}

func (l *load) stop() (failed int, first string) {
	l.cancel()
	l.running.Wait()
	return l.failed, l.firstFailure
}

func summarize(latencies []time.Duration) Phase {
	p := Phase{Requests: len(latencies)}
	if slices.Sort(latencies); p.Requests > 0 {
		p.P50ms, p.P99ms = api.Milliseconds(latencies[(p.Requests-1)/2]), api.Milliseconds(latencies[(p.Requests*99-1)/100])
	}
	return p
}

// visitor keeps one connection, and checks that each of its visits is counted once.
type visitor struct {
	client *http.Client
	url    string
	visits int
}

func newVisitor(dial workload.Dialer, url string) *visitor {
	return &visitor{client: &http.Client{Transport: &http.Transport{DialContext: dial}, Timeout: requestTimeout}, url: url}
}

func (v *visitor) visit(ctx context.Context) error {
	// With a body that it can't rewind, even an empty one, net/http does not hide a broken connection by a retry.
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, v.url, io.MultiReader())
	if err != nil {
		return err
	}
	resp, err := v.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return err
	}
	want := v.visits + 1
	if _, err := fmt.Sscan(string(answer), &v.visits); err != nil || v.visits != want {
		return fmt.Errorf("visit %d of %s: %s: %q", want, v.url, resp.Status, answer)
	}
	return nil
}
