package ownership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLockWaitsOnlyForBackgroundWork(t *testing.T) {
	for name, c := range map[string]struct {
		Purpose
		lasts, waits time.Duration
		busy, gets   bool
	}{
		"operation":        {Operation, time.Second, 0, true, false},
		"maintenance":      {Maintenance, time.Second, time.Second, true, true},
		"long maintenance": {Maintenance, time.Hour, 5 * time.Second, true, false},
		"checkpoint":       {Checkpointing, 30 * time.Second, 30 * time.Second, false, true},
		"long checkpoint":  {Checkpointing, time.Hour, time.Minute, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var owner Owner
			require.True(t, owner.TryLockFor(c.Purpose, "u1"))
			require.Equal(t, c.busy, owner.Busy("u1"), name)
			defer time.AfterFunc(c.lasts, func() { owner.Unlock("u1") }).Stop()
			start := time.Now()
			require.Equal(t, c.gets, owner.Lock("u1"), name)
			require.Equal(t, c.waits, time.Since(start), name)
		})
	}
}
