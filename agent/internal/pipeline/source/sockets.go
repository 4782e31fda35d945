package source

import (
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/preflight"
)

// dumpSockets prepares to dump the connections within a pod, its accept queues and its packet filter. It returns nil if the pod has no sign of any.
func (s *Source) dumpSockets(p migrate.Plan, kinds preserve.Set, layout driver.Layout, found preflight.Report, images string) (*sockets.Dump, error) {
	filtered := !found.Ruleset.IsZero()
	if !found.TalksToItself && !filtered && !(found.Listens && kinds.Has(preserve.AcceptQueues)) {
		return nil, nil
	}
	if p.Source == p.Target { // a checkpoint or a standby
		for _, loss := range preserve.Losses(found.Uses, preserve.End{Node: s.Node.Name, Kinds: kinds}) {
			if loss.Refuse {
				return nil, &migrate.RefusedError{Target: p.Target, Refusals: []migrate.Refusal{{Node: loss.Node, Reason: loss.Reason, Cure: loss.Fix}}}
			}
		}
	}
	d := &sockets.Dump{Pod: sockets.Pod{NetNS: layout.NetNS}, Dir: s.Node.MoveDir(p.ID), Unix: kinds.Has(preserve.SidecarSockets), Filtered: filtered}
	d.DropOutside = p.Source == p.Target && !p.Pod.CommitsOutput() // a restore would end them
	d.KeepOutside = !d.DropOutside && kinds.Has(preserve.AcceptQueues)
	for _, c := range layout.Containers {
		d.Containers = append(d.Containers, sockets.Container{Name: c.Name, Images: filepath.Join(images, c.Name), Cgroup: c.Cgroup.Path()})
	}
	if kinds.Has(preserve.WaitingConnections) {
		if err := s.Backlog.Check(); err != nil {
			s.Log.Debug("the dump fails if a connection waits to be accepted", "pod", p.Pod.Name, "err", err)
		} else {
			d.Backlog = s.Backlog
		}
	}
	return d, nil
}
