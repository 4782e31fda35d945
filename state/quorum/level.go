package quorum

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/state"
)

// Levels describes the feature level of the mesh, as one node sees it.
type Levels struct {
	// Mesh is the mesh's level. Latest is the highest level that any node supports.
	Mesh, Latest state.FeatureLevel
	// Behind names the members that keep the mesh from rising to Latest.
	Behind []string
}

// Levels returns the mesh's feature level, and what an upgrade would need.
func (q *Quorum) Levels() Levels {
	v := q.View()
	l := Levels{Mesh: v.FeatureLevel(), Latest: state.MaxFeatureLevel}
	for _, n := range v.Nodes() {
		_, level := n.Agent()
		l.Latest = max(l.Latest, level)
	}
	l.Behind = v.NodesBelow(l.Latest, q.raftMembers()...)
	return l
}

func (q *Quorum) raftMembers() []string {
	st := q.Status()
	return slices.Concat(st.Voters, st.Joining)
}

// RaiseLevel raises the mesh to the latest feature level, and returns the levels from before. The result is a refusal if a member
// is behind. If the mesh is at that level already, nothing is proposed.
func (q *Quorum) RaiseLevel(ctx context.Context) (before Levels, r state.Result, err error) {
	if err := q.Sync(ctx); err != nil {
		return before, r, err
	}
	if before = q.Levels(); before.Mesh == before.Latest {
		return before, state.Result{OK: true}, nil
	}
	if r, err = q.Propose(ctx, state.RaiseFeatureLevel{Level: before.Latest}); err == nil && r.OK {
		_, err = q.Await(ctx, func(v state.View) bool { return v.FeatureLevel() >= before.Latest })
	}
	return before, r, err
}

// newMeshTimeout is how long a new mesh waits for the next of its members to register. After that, only an operator raises the level.
const newMeshTimeout = time.Minute

// RaiseNewMesh raises a mesh that this node has just created to the latest feature level. It first waits until the servers and all
// reachable peers have registered. If one of them is older, the mesh keeps its level.
func (q *Quorum) RaiseNewMesh(ctx context.Context) {
	if err := q.raiseNewMesh(ctx); err != nil && ctx.Err() == nil {
		q.log.Warn("the new mesh stays at feature level 0: see drover status", "error", err)
	}
}

func (q *Quorum) raiseNewMesh(ctx context.Context) error {
	ctx, cancel := progress.WithTimeout(ctx, newMeshTimeout)
	defer cancel()
	var behind []string
	nodes := 0
	_, err := q.Await(ctx, func(v state.View) bool {
		if n := len(v.Nodes()); n > nodes {
			nodes = n
			progress.Report(ctx)
		}
		members := q.raftMembers()
		if q.cfg.Peers != nil {
			members = append(members, q.cfg.Peers()...)
		}
		behind = v.NodesBelow(state.MaxFeatureLevel, members...)
		return len(behind) == 0 || slices.ContainsFunc(behind, func(name string) bool { _, registered := v.Node(name); return registered })
	})
	switch {
	case err != nil:
		return fmt.Errorf("waiting for nodes %v to register: %w", behind, cmp.Or(context.Cause(ctx), err))
	case len(behind) > 0:
		return fmt.Errorf("nodes %v are not known to support feature level %d", behind, state.MaxFeatureLevel)
	}
	r, err := q.Propose(ctx, state.RaiseFeatureLevel{Level: state.MaxFeatureLevel, NewMesh: true})
	if err == nil && !r.OK {
		err = fmt.Errorf("raising the feature level: %s", r.Reason)
	}
	return err
}

// gate checks a command on the node that proposes it, because an old leader could not even decode it to refuse it.
func (q *Quorum) gate(ctx context.Context, c state.Command) (state.Result, error) {
	if r := q.View().Gate(c); r.OK {
		return r, nil
	}
	if err := q.Sync(ctx); err != nil { // this node may be behind
		return state.Result{}, err
	}
	return q.View().Gate(c, q.raftMembers()...), nil
}

// submit hands a command to Raft on the leader, or returns a nil future and the gate's refusal. Nothing else appends commands.
func (s *raftNode) submit(ctx context.Context, c state.Command, data []byte) (raft.ApplyFuture, state.Result, error) {
	raise := c.Kind() == state.KindRaiseFeatureLevel
	if raise || c.Kind() == state.KindRegisterNode || c.Kind() == state.KindUseToken {
		// The state machine would refuse a raise that follows the arrival of an old node, but the entry would stop that node.
		select {
		case s.membership <- struct{}{}:
			defer func() { <-s.membership }()
		case <-ctx.Done():
			return nil, state.Result{}, notProposed(ctx.Err())
		}
	}
	if raise || !s.machine.view().Gate(c).OK {
		term := s.raft.CurrentTerm()
		if err := s.barrier(ctx); err != nil {
			return nil, state.Result{}, notProposed(err)
		}
		m := s.members()
		if r := s.machine.view().Gate(c, slices.Concat(m.voters, m.joining)...); !r.OK {
			return nil, r, nil
		}
		if s.raft.CurrentTerm() != term {
			return nil, state.Result{}, notProposed(raft.ErrLeadershipLost)
		}
	}
	return s.raft.Apply(data, s.timing.rpc), state.Result{}, nil
}
