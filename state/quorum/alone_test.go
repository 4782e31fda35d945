package quorum

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// A server that begins while no other answers proposes for minutes. It has its answer soon after they are back.
func TestWhatWasProposedAloneIsAnsweredOnceOthersAreBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, 25*time.Millisecond, steady(), servers...)
		m.bootstrap(m.leader(servers...))
		m.agree(servers...)
		for _, node := range servers {
			m.kill(node)
		}
		alone := servers[0]
		m.open(alone)
		answered := make(chan error, 1)
		go func() {
			_, err := m.nodes[alone].Propose(t.Context(), state.RegisterNode{Node: state.Node{Name: "x", Site: "s"}})
			answered <- err
		}()
		time.Sleep(2 * time.Minute) // virtual
		for _, node := range servers[1:] {
			m.open(node)
		}
		m.leader(servers...)
		begun := time.Now()
		require.NoError(t, <-answered)
		t.Logf("answered after %v", time.Since(begun))
		require.Less(t, time.Since(begun), 10*time.Second)
	})
}
