package migrate

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
)

// Earlier commits wrote these journals, see docs/develop/compatibility.md.
func TestJournalsOfEarlierCommitsOpen(t *testing.T) {
	version1 := Plan{ID: "m1.2", Source: "ams", Target: "fra", Mode: PreCopy, Pod: state.Pod{
		Name: "redis", UID: "u1", Manifest: []byte(`{"kind":"Pod"}`), Addr: netip.MustParseAddr("10.88.0.2"), Node: "ams", Epoch: 3,
		Containers: []state.Container{{Name: "main", Image: "redis:7", Layers: []state.Digest{"sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}}},
		Needs:      state.Needs{CPU: 250, Volumes: []string{"data"}}, Created: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
	}}
	version2 := version1
	version2.Terms = Terms{
		OnDivergence: converge.AnswerHybrid, Budget: 200 * time.Millisecond, Bandwidth: 1e6, Timeout: time.Minute, Stall: 30 * time.Second,
		FilesLast: true, Insists: true,
	}
	version2.Asked, version2.After, version2.Again = time.Date(2026, 1, 2, 4, 0, 0, 0, time.UTC), "m1", 1
	version2.Chunks, version2.Standby = true, "s1"
	version2.Omissions = Omissions{SharedPages: true, HugePages: true, SegmentPages: true, LockedPages: true, ForkedPages: true}

	for commit, want := range map[string]struct {
		plan   Plan
		source []string
	}{
		"4cfeb90":  {version1, []string{"reserve", "presync", "freeze"}},
		"786edb9":  {version2, []string{"reserve", "presync", "freeze", "final", "restore", "activate", "release"}},
		"b805b1c0": {version2, []string{"reserve", "presync", "freeze", "final", "restore", "activate", "release"}},
	} {
		t.Run(commit, func(t *testing.T) {
			dir := memory(t)
			out, err := exec.CommandContext(t.Context(), "tar", "-x", "-C", dir, "-f", "../../test/upgrade/testdata/"+commit+"/journal.tar.gz").CombinedOutput()
			require.NoError(t, err, "%s", out)
			for role, recorded := range map[Role][]string{AsSource: want.source, AsTarget: {"reserve", "restore"}} {
				j := reopened(t, dir, role)
				assert.Equal(t, role, j.Role)
				assert.Equal(t, want.plan, j.Plan)
				assert.Equal(t, recorded, steps(j))

				require.NoError(t, j.Begin("retire"))
				assert.Equal(t, append(recorded, "retire"), steps(reopened(t, dir, role)))
			}
		})
	}
}

func TestReleasedJournalsOfARealMoveOpen(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		for role, node := range map[Role]string{AsSource: "ams", AsTarget: "fra"} {
			journals := filepath.Join(dir, "moving", node, "var/lib/drover/moves")
			released := fixture.Read(t, journals, "m-*")
			j := reopened(t, journals, role)
			assert.Contains(t, steps(j), "restore")
			plan, err := json.Marshal(j.Plan)
			require.NoError(t, err)
			assert.True(t, bytes.Contains(released, plan), "a field of the plan is lost: %s", plan)
		}
	})
}
