package routing

import (
	"log/slog"

	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
	"github.com/drover-mesh/drover/agent/route"
)

// KernelLacks returns the kinds of connections that this node can't keep, because its kernel lacks a module.
func KernelLacks(log *slog.Logger, queues *backlog.Reader) (kinds preserve.Set) {
	if err := route.ProbeDetours(); err != nil {
		log.Warn("moves from or to this node reset connections that a pod has closed with unsent data", "err", err)
		kinds = append(kinds, preserve.ClosingConnections)
	}
	if err := (doctor.Real{}).Try(doctor.NFTables, doctor.Config{}); err != nil {
		log.Warn("moves from or to this node can reset TCP connections within a pod", "err", err)
		kinds = append(kinds, preserve.LoopbackTCP)
	}
	if err := queues.CheckRefill(); err != nil {
		log.Info("a pod cannot move from or to this node while connections from other hosts keep waiting to be accepted", "err", err)
		kinds = append(kinds, preserve.AcceptQueues)
	}
	return kinds
}
