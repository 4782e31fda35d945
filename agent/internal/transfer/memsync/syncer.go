package memsync

import (
	"log/slog"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/freeze"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inventory
	driver.Inspector
	driver.CPU
	driver.Priority
}

// Syncer reads the memory of this node's pods.
type Syncer struct {
	Node    *node.Node
	Driver  podDriver
	Freezer *freeze.Freezer
	Pagers  *paging.Pagers
	Log     *slog.Logger
}
