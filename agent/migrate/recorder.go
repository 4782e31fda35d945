package migrate

import (
	"cmp"
	"errors"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
)

// ArrivalRecorder is told what the target does for one incoming move. Its methods must not block, because the pod may be frozen.
type ArrivalRecorder interface {
	// Operation reports a step, a commit or a transfer that has just ended. Calls may be concurrent, and may follow End.
	Operation(name string, started time.Time, err error)
	// End is called once, when this agent has nothing left to do for the move. err says why the pod has not arrived.
	End(err error)
}

// unrecorded is the recorder of a move that nobody observes.
type unrecorded struct{}

func (unrecorded) Operation(string, time.Time, error) {}
func (unrecorded) End(error)                          {}

// operation runs f and reports it to the recorder.
func (d *driver) operation(name string, f func() error) error {
	started := time.Now()
	err := f()
	d.recorder.Operation(name, started, err)
	return err
}

// reportEnd logs and records how an incoming move has ended. end is nil if the agent stopped first.
func (x *arrival) reportEnd(end *decide.Finish) {
	log := x.Log.With("move", x.plan.ID, "pod", x.plan.Pod.Name, "from", x.plan.Source)
	var err error
	switch {
	case end == nil:
		err = errors.New("the agent of " + x.Node + " has stopped")
	case end.Outcome != decide.Moved:
		record, _ := x.Ledger.View().Migration(x.plan.ID)
		err = errors.New(cmp.Or(end.Why, record.Reason, "the move was aborted"))
	}
	if err != nil {
		log.Info("an incoming move has ended without its pod", "err", err)
	} else {
		log.Info("a pod has arrived")
	}
	x.driver.recorder.End(err)
}
