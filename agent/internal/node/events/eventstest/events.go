// Package eventstest lets a test see the events that a component emits.
package eventstest

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
)

// NewLog returns an empty event log, which is closed when the test ends.
func NewLog(t *testing.T) *events.Log {
	log := events.Open(filepath.Join(t.TempDir(), "history"), "ams", slog.New(slog.DiscardHandler))
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	return log
}

// Emitted returns a log's events, oldest first, each as "Type Reason name xCount: message".
func Emitted(log *events.Log) (lines []string) {
	for _, r := range slices.Backward(log.Read(&droverv1.ReadHistoryRequest{}).GetRecords()) {
		e := r.GetEvent()
		lines = append(lines, fmt.Sprintf("%s %s %s x%d: %s", e.GetType(), e.GetReason(), e.GetName(), e.GetCount(), e.GetMessage()))
	}
	return lines
}
