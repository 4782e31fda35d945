package cluster

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type wishes struct{ wished int }

func (*wishes) Leader() string { return "fra" }

func (w *wishes) Lead(context.Context) error {
	w.wished++
	return errors.New("not now")
}

func TestOnlyTheFarAwayWishToLead(t *testing.T) {
	for rtt, wished := range map[time.Duration]int{0: 0, time.Millisecond: 0, 50 * time.Millisecond: 1} {
		w := &wishes{}
		Leadership{Quorum: w, Log: slog.New(slog.DiscardHandler), RTT: func(node string) time.Duration {
			require.Equal(t, "fra", node)
			return rtt
		}}.Request(t.Context())
		require.Equal(t, wished, w.wished, rtt)
	}
}
