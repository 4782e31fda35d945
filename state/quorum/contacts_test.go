package quorum

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestManyNodesFindTheServersByAskingAFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := emptyMesh(t, time.Millisecond, wan(), servers...)
		var nodes []string
		for i := range 40 {
			nodes = append(nodes, fmt.Sprint("site-", i))
		}
		var links sync.Map
		for _, node := range nodes {
			cfg := m.config(node)
			forward := cfg.Forward
			cfg.Bootstrap, cfg.Peers = nil, func() []string { return append(others(), nodes...) }
			cfg.Forward = func(ctx context.Context, to string, data []byte) ([]byte, error) {
				links.Store([2]string{node, to}, nil)
				return forward(ctx, to, data)
			}
			m.openAs(node, cfg)
		}
		sleep(time.Minute)
		used := 0
		for range links.Range {
			used++
		}
		require.Equal(t, 3*len(nodes), used)

		for _, s := range servers {
			m.open(s)
		}
		leader := m.leader(servers...)
		sleep(30 * time.Second)
		for _, node := range nodes {
			require.Equal(t, leader, m.nodes[node].Leader(), node)
		}
	})
}
