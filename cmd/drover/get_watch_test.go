package main

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/api"
)

func TestWatchPrintsOnlyChanges(t *testing.T) {
	known, headings := map[string]watched{}, []string{"NAME", "STATUS", "RESTARTS", "AGE"}
	see := func(rows ...[]string) (printed [][]string) {
		var items []item
		for _, row := range rows {
			items = append(items, podItem(api.Pod{Name: row[0]}))
		}
		for _, w := range changes(known, headings, items, rows) {
			printed = append(printed, w.row)
		}
		return printed
	}
	assert.Len(t, see([]string{"a", "Running", "1 (2s ago)", "5s"}, []string{"b", "Pending", "0", "5s"}), 2)
	assert.Empty(t, see([]string{"a", "Running", "1 (3s ago)", "6s"}, []string{"b", "Pending", "0", "6s"}))
	assert.Equal(t, [][]string{{"a", "Running", "2 (0s ago)", "7s"}, {"b", "Deleted", "0", "6s"}}, see([]string{"a", "Running", "2 (0s ago)", "7s"}))
}
