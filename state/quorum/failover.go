package quorum

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/state"
)

// An Outcome is the result of one failover command.
type Outcome struct {
	Command state.Command
	Result  state.Result
	// Err means that the result is unknown, because this server lost leadership. The command may have been applied.
	Err error
}

// Lost returns the sorted names of the nodes that need a lease and whose pods are certain to be fenced. It is empty except on the
// leader, and makes no network call.
func (q *Quorum) Lost() []string {
	if s := q.raftNode.Load(); s != nil {
		return s.leaseManager.lost()
	}
	return nil
}

// FailOver declares the overdue nodes lost, asks decide what to do with their pods (see state.Failovers), and commits the
// commands. It does nothing unless this node leads and a node is lost. Call it periodically, for example twice a second.
//
// A lost node gets no lease until every command has a result. If this server loses leadership first, it never grants that node a
// lease, and the command is refused in the next term. decide must return only failover commands of the given
// term. This is the only way to commit them.
func (q *Quorum) FailOver(decide func(state.View, state.Loss) []state.Command) []Outcome {
	if s := q.raftNode.Load(); s != nil {
		return s.leaseManager.failOver(decide)
	}
	return nil
}

func (r *leaseManager) failOver(decide func(state.View, state.Loss) []state.Command) []Outcome {
	r.failing.Lock()
	defer r.failing.Unlock()
	v := r.machine.view()
	r.mu.Lock()
	loss := state.Loss{Nodes: r.grants.GiveUp(v.LeaseHolders(), time.Now()), Term: r.grants.Term(), At: time.Now()}
	r.mu.Unlock()
	if len(loss.Nodes) == 0 {
		return nil
	}
	commands := decide(v, loss)
	outcomes := make([]Outcome, len(commands))
	var all sync.WaitGroup
	for i, c := range commands {
		all.Go(func() {
			outcomes[i] = Outcome{Command: c}
			if outcomes[i].Err = checkFailoverTerm(v, c, loss.Term); outcomes[i].Err == nil {
				outcomes[i].Result, outcomes[i].Err = r.apply(c)
			}
		})
	}
	all.Wait()
	for _, o := range outcomes {
		if o.Err != nil && !errors.Is(o.Err, ErrNotProposed) {
			return outcomes // it may still be applied, so grant no lease in this term
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.grants.Readmit(loss.Term, loss.Nodes)
	return outcomes
}

// checkFailoverTerm returns an error unless c is a failover command of that term.
func checkFailoverTerm(v state.View, c state.Command, term uint64) error {
	if abort, ok := c.(state.Abort); ok {
		if g, _ := v.Migration(abort.Migration); g.Armed { // this only recalls the move, which is safe in any term
			return nil
		}
	}
	var has uint64
	switch c := c.(type) {
	case state.Failover:
		has = c.Term
	case state.AbortAndFailover:
		has = c.Term
	case state.FailoverUpdate:
		has = c.Term
	case state.Disarm:
		has = c.Term
	default:
		return notProposed(fmt.Errorf("%s is not a failover command", c.Kind()))
	}
	if has != term {
		return notProposed(fmt.Errorf("the command is for term %d, and the current term is %d", has, term))
	}
	return nil
}

// checkProposable returns an error for the commands that only the leader itself may commit.
func checkProposable(c state.Command) error {
	if d, ok := c.(state.Disarm); ok && d.Node == "" {
		return errors.New("only the leader may disarm a move for its target, see FailOver")
	}
	switch c.Kind() {
	case state.KindReign, state.KindFailover, state.KindAbortAndFailover, state.KindFailoverUpdate:
		return fmt.Errorf("only the leader may commit %s, see FailOver", c.Kind())
	}
	return nil
}
