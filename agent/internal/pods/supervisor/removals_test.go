package supervisor

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// newRemovals returns the removals of a node that has one applied pod.
func newRemovals(t *testing.T, log *slog.Logger, remove func(context.Context, state.Pod) error) (*removals, state.View, state.Pod) {
	mesh := &agenttest.Instant{Machine: agenttest.StrictMesh(t).Machine}
	p := mesh.View().Pods()[0]
	p.Object.UID = "applied"
	owner := &ownership.Owner{Node: &node.Node{Name: p.Node}, State: mesh}
	return &removals{owner: owner, remove: remove, running: new(sync.WaitGroup), log: log, failed: map[string]*task.Logger{}}, mesh.View(), p
}

func TestAFailedRemovalIsLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	attempts := 0
	r, v, p := newRemovals(t, slog.New(slog.NewTextHandler(&log, nil)), func(context.Context, state.Pod) error { attempts++; return errors.New("busy") })
	for range 3 {
		r.forgetRemoved(v)
		r.start(t.Context(), v, p)
		r.running.Wait()
	}
	require.Equal(t, 3, attempts)
	require.Equal(t, 1, strings.Count(log.String(), "pod="+p.Name+" err=busy"), log.String())

	r.forgetRemoved(v.WithoutPod(p.Name))
	require.Empty(t, r.failed)
}

func TestAPodLeavesTheServicesBeforeItIsSignalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, waited := time.Now(), []time.Duration{}
		r, v, p := newRemovals(t, slog.New(slog.DiscardHandler), func(context.Context, state.Pod) error { waited = append(waited, time.Since(start)); return nil })
		r.start(t.Context(), v, p)
		r.running.Wait()

		service := state.Object{Kind: state.ObjectService, Namespace: "default", Name: "web", UID: "web", Manifest: []byte(`{"spec":{"ports":[{"port":80}]}}`)}
		v, result := v.Try(state.ChangeObjects{Put: []state.Object{service}})
		require.True(t, result.OK, result.Reason)
		r.start(t.Context(), v, p)
		r.start(t.Context(), v, p) // the first has locked the pod
		r.running.Wait()
		require.Equal(t, []time.Duration{0, servicesDelay}, waited)
	})
}
