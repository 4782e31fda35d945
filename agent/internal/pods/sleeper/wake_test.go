package sleeper

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// Its new copy runs on another node, where a stop would end it for no reason.
func TestAPodThatHasFailedOverIsNotAdvisedToRestart(t *testing.T) {
	var e entry
	new(Manager).fail(&e, state.Pod{Name: "web"}, errFailedOver)
	assert.Equal(t, api.Unavailable, e.failure.code)
	assert.Equal(t, "try again; see drover pod describe web", e.failure.fix)
}
