//go:build root

package monitoring

import "testing"

// This test needs no root. It has that build tag because its suite fetches promtool, and that of the unit tests does not.
func TestAlertRules(t *testing.T) {
	Promtool(t, nil, "check", "rules", "--lint-fatal", AlertsFile)
	Promtool(t, nil, "test", "rules", "testdata/alerts_test.yaml")
}
