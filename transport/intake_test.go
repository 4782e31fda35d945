package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestIntakeWaitsForASlowConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun, handed := time.Now(), uint64(0)
		in := intake{processed: func() uint64 { return min(handed, uint64(time.Since(begun)/(20*time.Microsecond))) }}
		for range 1000 {
			handed += 14
			require.LessOrEqual(t, handed-in.processed(), uint64(256), "quic-go would drop some")
			in.admit(14)
		}
	})
}

func TestIntakeHardlyWaitsForGarbage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun, in := time.Now(), intake{processed: func() uint64 { return 0 }}
		for range 10000 {
			in.admit(50)
			<-time.After(time.Millisecond)
		}
		require.Less(t, time.Since(begun), 11100*time.Millisecond)
	})
}
