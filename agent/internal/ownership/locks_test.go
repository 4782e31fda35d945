package ownership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPeopleWaitForAllButWork(t *testing.T) {
	for name, c := range map[string]struct {
		Purpose
		lasts, waits time.Duration
		busy, gets   bool
	}{
		"work":           {Operation, time.Second, 0, true, false},
		"a chore":        {Maintenance, time.Second, time.Second, true, true},
		"a long chore":   {Maintenance, time.Hour, 5 * time.Second, true, false},
		"a capture":      {Checkpointing, 30 * time.Second, 30 * time.Second, false, true},
		"a long capture": {Checkpointing, time.Hour, time.Minute, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var all Owner
			require.True(t, all.TryLockFor(c.Purpose, "u1"))
			require.Equal(t, c.busy, all.Busy("u1"), name)
			defer time.AfterFunc(c.lasts, func() { all.Unlock("u1") }).Stop()
			begun := time.Now()
			require.Equal(t, c.gets, all.Lock("u1"), name)
			require.Equal(t, c.waits, time.Since(begun), name)
		})
	}
}
