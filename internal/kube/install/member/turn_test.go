package member

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// oneLease is an API server with one Lease.
type oneLease struct {
	mu    sync.Mutex
	lease coordinationv1.Lease
	down  atomic.Bool
}

func (s *oneLease) Get(ctx context.Context, _ string, _ metav1.GetOptions) (*coordinationv1.Lease, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down.Load() {
		return nil, errors.New("connection refused")
	}
	return s.lease.DeepCopy(), nil
}

func (s *oneLease) Update(_ context.Context, lease *coordinationv1.Lease, _ metav1.UpdateOptions) (*coordinationv1.Lease, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lease.ResourceVersion != s.lease.ResourceVersion {
		return nil, errors.New("conflict")
	}
	s.lease = *lease.DeepCopy()
	s.lease.ResourceVersion += "+"
	return s.lease.DeepCopy(), nil
}

// Each restart takes the API server down for longer than its command runs, as on k3s.
func TestNodesRestartOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, restart, outage = 8, 4 * time.Minute, 5 * time.Minute
		var server oneLease
		var restarting, restarted atomic.Int32
		var all sync.WaitGroup
		begun := time.Now()
		for i := range nodes {
			all.Go(func() {
				turn := Turn{Leases: &server, Node: fmt.Sprint("n", i), Waiting: func(string) {}}
				assert.NoError(t, turn.Do(t.Context(), func() error {
					assert.EqualValues(t, 1, restarting.Add(1))
					server.down.Store(true)
					time.AfterFunc(outage, func() { restarting.Add(-1); restarted.Add(1); server.down.Store(false) })
					time.Sleep(restart)
					return nil
				}))
			})
		}
		all.Wait()
		require.EqualValues(t, nodes, restarted.Load())
		require.Less(t, time.Since(begun), nodes*(outage+3*turnPoll), "no node waits for a turn to expire")
		require.Empty(t, holderOf(&server.lease))
	})
}

func TestTurnOfALostNodeExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := oneLease{lease: coordinationv1.Lease{Spec: coordinationv1.LeaseSpec{HolderIdentity: new("lost")}}}
		var said []string
		turn, begun := Turn{Leases: &server, Node: "a", Waiting: func(why string) { said = append(said, why) }}, time.Now()
		short, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, turn.Do(short, func() error { return errors.New("it restarted out of turn") }), context.DeadlineExceeded)
		require.Equal(t, []string{"waiting to restart containerd: it is the turn of node lost"}, said)

		failed := errors.New("no such unit")
		require.ErrorIs(t, turn.Do(t.Context(), func() error { return failed }), failed)
		require.GreaterOrEqual(t, time.Since(begun), turnTimeout)
		require.Empty(t, holderOf(&server.lease))
	})
}

func TestPodThatIsReplacedEndsItsTurn(t *testing.T) {
	var server oneLease
	ctx, stop := context.WithCancel(t.Context())
	require.NoError(t, (&Turn{Leases: &server, Node: "a"}).Do(ctx, func() error { stop(); return nil }))
	require.Empty(t, holderOf(&server.lease))
}
