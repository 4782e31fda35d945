package recovery

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

func TestAFailoverToAStaleStandbyWaitsForTheOwner(t *testing.T) {
	for name, c := range map[string]struct {
		age, waits  time.Duration
		annotations string
		commits     bool
	}{
		"current":         {age: 50 * time.Second},
		"stale":           {age: time.Minute, waits: 5 * time.Minute},
		"from the future": {age: -time.Hour, waits: 5 * time.Minute},
		"impatient":       {age: time.Hour, annotations: `"standby.drover.dev/owner-wait":"0s"`},
		"output commit":   {age: time.Hour, commits: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := agenttest.ThreeNodes(t)
			plain, _ := l.Machine.View().Pod("plain")
			for _, command := range []state.Command{
				state.CreatePod{
					Name: "db", UID: "u", Node: "fra", Containers: plain.Containers, Manifest: fmt.Appendf(nil, `{"metadata":{"annotations":{%s}}}`, c.annotations),
					Failover: state.FailoverStandby, Standby: &state.Standby{Every: time.Second, CommitsOutput: c.commits},
				},
				state.KeepStandby{UID: "u", Epoch: 1, Owner: "fra", Node: "nyc", Checkpoint: "s", Taken: time.Now().Add(-c.age)},
			} {
				require.Empty(t, l.Machine.Apply(command).Reason)
			}
			f, _ := newFailovers(l)
			l.Lost = []string{"fra"}
			lost := time.Now()
			for f.check(); l.Machine.View().Owns("fra", "u", 1) && time.Since(lost) < time.Hour; f.check() {
				require.Contains(t, f.lastStranded, "is stale, so it waits for fra", name)
				task.Sleep(t.Context(), time.Second)
			}
			require.Equal(t, c.waits, time.Since(lost), name)
		})
	}
}
