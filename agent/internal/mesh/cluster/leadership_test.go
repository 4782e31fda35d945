package cluster

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type fakeQuorum struct{ requests int }

func (*fakeQuorum) Leader() string { return "fra" }

func (q *fakeQuorum) Lead(context.Context) error {
	q.requests++
	return errors.New("not now")
}

func TestLeadershipRequestedOnlyWhenLeaderIsFar(t *testing.T) {
	for rtt, requests := range map[time.Duration]int{0: 0, time.Millisecond: 0, 50 * time.Millisecond: 1} {
		q := &fakeQuorum{}
		Leadership{Quorum: q, Log: slog.New(slog.DiscardHandler), RTT: func(node string) time.Duration {
			require.Equal(t, "fra", node)
			return rtt
		}}.Request(t.Context())
		require.Equal(t, requests, q.requests, rtt)
	}
}
