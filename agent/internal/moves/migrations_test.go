package moves

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestSchedulerReasonIsAddedToRefusals(t *testing.T) {
	unfit := &api.Error{Cure: "see drover pod explain redis", Violations: []api.Violation{{Field: "nyc", Why: "it is full"}, {Field: "fra", Why: "it is cordoned"}}}
	ring := api.Refusal{Node: "ams", Reason: "it uses io_uring"}
	cordoned := api.Refusal{Node: "fra", Reason: "it is cordoned", Cure: "see drover pod explain redis"}
	require.Equal(t, []api.Refusal{ring, cordoned}, withSchedulerRefusal(api.Preflight{To: "fra", Refusals: []api.Refusal{ring}}, unfit).Refusals)
	none := &api.Error{Why: "it is there already"}
	require.Equal(t, []api.Refusal{{Node: "fra", Reason: "it is there already"}}, withSchedulerRefusal(api.Preflight{To: "fra"}, none).Refusals)
	reason := []api.Refusal{{Node: "fra", Reason: "its CPU lacks avx2"}}
	require.Equal(t, reason, withSchedulerRefusal(api.Preflight{To: "fra", Refusals: reason}, unfit).Refusals, "the target's own refusal takes precedence")
}
