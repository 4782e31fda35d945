package control

import (
	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/failover/scrub"
	"github.com/drover-mesh/drover/agent/internal/measure/usage"
	"github.com/drover-mesh/drover/agent/internal/placement/drain"
	"github.com/drover-mesh/drover/internal/support"
)

// Backend is the control API of one node, put together from one handler for each service.
type Backend struct {
	*Mesh
	*Enrolment
	*Nodes
	*Pods
	*Containers
	*Migrations
	*Checkpoints
	*Images
	*Volumes
	*drain.Drainer
	*scrub.Scrubber
	api.History
	api.Drills
	api.Objects
	api.Networks
	*usage.Meter
	*support.Collector
}

var _ api.Backend = Backend{}
