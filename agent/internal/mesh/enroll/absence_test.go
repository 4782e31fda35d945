package enroll

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/transport"
)

type led struct {
	*testMesh
	leader string
}

func (m led) Leader() string { return m.leader }

func (w *testMesh) redate(n *testNode, begins time.Duration) {
	w.t.Helper()
	fixture.Redate(w.t, w.identityOf(n.Node()), w.identityOf("ams"), begins)
	id, err := transport.LoadIdentity(w.identityOf(n.Node()))
	require.NoError(w.t, err)
	require.False(w.t, id.ValidAt(time.Now()))
	require.NoError(w.t, n.SetIdentity(id))
}

func TestAMemberReplacesAnInvalidCertificate(t *testing.T) {
	for _, begins := range []time.Duration{fixture.Expired, fixture.Future} {
		w := newTestMesh(t)
		w.ams.revoked.caughtUp(led{w, "ams"})
		for _, n := range []*testNode{w.ams, w.addNode("nyc", false)} {
			w.redate(n, begins)
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { w.renewer(n).Run(ctx) })
			require.Eventually(t, func() bool { return n.Identity().ValidAt(time.Now()) }, time.Minute, time.Millisecond, "%s %s", n.Node(), begins)
			stop()
			running.Wait()
		}
	}
}

func TestAnExpiredCertificateNeedsAKnownMember(t *testing.T) {
	for name, change := range map[string]func(*testMesh){
		"the view has not caught up": func(*testMesh) {},
		"there is no leader":         func(w *testMesh) { w.ams.revoked.caughtUp(led{w, ""}) },
		"the node was removed so long ago that the mesh has forgotten it": func(w *testMesh) {
			w.ams.revoked.caughtUp(led{w, "ams"})
			w.propose(state.ForgetNode{Name: "nyc", At: time.Now().Add(-2 * state.RevokedFor)})
			w.token(nil) // prunes
			require.Empty(t, w.View().Revoked("nyc", 1))
		},
	} {
		w := newTestMesh(t)
		nyc := w.addNode("nyc", false)
		w.redate(nyc, fixture.Expired)
		change(w)
		require.Error(t, w.renewer(nyc).Renew(t.Context()), name)
		require.Contains(t, w.log.String(), "the certificate of node nyc expired", name)
	}
}
