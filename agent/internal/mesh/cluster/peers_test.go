package cluster

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestKnownPeersSurviveRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "peers.json")
	log := slog.New(slog.DiscardHandler)
	l := &agenttest.Instant{Machine: state.New()}
	a := LoadKnownPeers(path, log)
	require.Empty(t, a.Addrs())
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { a.Run(ctx, l) })
	addr := netip.MustParseAddrPort("10.77.1.1:7946")
	_, err := l.Propose(ctx, state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams", Gossip: addr}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(a.Addrs()) == 1 }, time.Minute, time.Millisecond)
	stop()
	running.Wait()

	again := LoadKnownPeers(path, log)
	require.Equal(t, []netip.AddrPort{addr}, again.Addrs())
	require.NoError(t, again.save(state.View{})) // an agent that has just started
	require.Equal(t, []netip.AddrPort{addr}, again.Addrs())
}

func TestUnreadableKnownPeersAreIgnored(t *testing.T) {
	path := filepath.Join(t.TempDir(), "peers.json")
	for _, text := range []string{"", "{", "[1]", `["10.77.1.1"]`, `["10.77.1.1:7946", "x"]`, strings.Repeat(" ", maxKnownPeersFile+1)} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		log := new(bytes.Buffer)
		require.Empty(t, LoadKnownPeers(path, slog.New(slog.NewTextHandler(log, nil))).Addrs())
		require.Contains(t, log.String(), "ignoring the saved addresses of other nodes")
	}
}
