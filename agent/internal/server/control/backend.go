package control

import (
	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/failover/scrub"
	"github.com/drover-mesh/drover/agent/internal/measure/usage"
	"github.com/drover-mesh/drover/agent/internal/moves"
	"github.com/drover-mesh/drover/agent/internal/placement/drain"
	"github.com/drover-mesh/drover/agent/internal/workloads/podapi"
	"github.com/drover-mesh/drover/internal/support"
)

// Backend is the control API of one node, put together from one handler for each service.
type Backend struct {
	*Mesh
	*Enrolment
	*Nodes
	*podapi.Pods
	*Containers
	*moves.Migrations
	*Checkpoints
	*Images
	*Volumes
	*drain.Drainer
	*scrub.Scrubber
	api.Archives
	api.History
	api.Drills
	api.Objects
	api.Networks
	*usage.Meter
	*support.Collector
}

// [api.NewHandler] would leave out a service whose methods are incomplete.
var _ interface {
	api.Archives
	api.Backend
	api.Drills
	api.History
	api.Meter
	api.Networks
	api.Objects
	api.SupportCollector
	api.Upgrader
	droverv1connect.TaintsHandler
	SharesVolumes(pod string) bool
} = Backend{}
