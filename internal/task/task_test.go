package task

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDeadlineHasAMonotonicReading(t *testing.T) {
	stored := time.Now().Add(time.Minute).Round(0)
	deadline := Deadline(stored)
	require.True(t, deadline.Equal(stored))
	require.Contains(t, deadline.String(), " m=", "see time.Time.String")
}
