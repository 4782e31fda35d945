package migrate

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/test/fixture"
)

// An earlier commit wrote this file, see docs/develop/compatibility.md.
func TestKubernetesJournalOfAnEarlierCommitOpens(t *testing.T) {
	fixture.Each(t, "kubernetes", func(t *testing.T, dir string) {
		j := reopened(t, filepath.Join(dir, "journals"), AsSource)
		assert.Equal(t, []string{"reserve"}, steps(j))
		fixture.AssertEncodesTo(t, filepath.Join(dir, "plan.json"), j.Plan)
	})
}
