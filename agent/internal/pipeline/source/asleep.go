package source

import (
	"context"
	"errors"

	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/network/nat"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// Asleep is the source of a sleeping pod. Its dump exists already, and travels with its files.
type Asleep struct {
	*Source
	Store sleepstore.Store
}

var _ migrate.Source = Asleep{}

// Facts implements [migrate.Source].
func (s Asleep) Facts(ctx context.Context, p state.Pod) (migrate.Facts, error) {
	r, err := s.Store.Record(p.UID)
	if err != nil {
		return migrate.Facts{}, err
	}
	f := r.Facts
	f.Echoes, f.Relayed, f.NotKept, f.UpperBytes, f.UpperFiles = true, nat.Relayed(ctx, s.Paths), nil, r.Bytes, 0
	f.Notes, f.Refusals = []string{"the pod is asleep, and moves without waking"}, pinned(s.Node.Name, p)
	if f.Warnings, err = s.natWarnings(p); err != nil {
		return f, err
	}
	return f, s.measure(p, &f)
}

// Upper implements [migrate.Source].
func (s Asleep) Upper(p migrate.Plan) (migrate.Upper, error) {
	r, err := s.Store.Record(p.Pod.UID)
	if err != nil {
		return nil, err
	}
	return s.FileSync.WithMemory(s.Store.Data(p.Pod.UID)).NewSleepingUpper(p, r.Facts.Numbered)
}

// Cutover implements [migrate.Source].
func (s Asleep) Cutover(_ context.Context, p state.Pod, target string) (migrate.Cutover, error) {
	c, err := s.Router.Cutover(p.UID, target)
	return sleepingCutover{c}, err
}

// sleepingCutover has no socket to wait for.
type sleepingCutover struct{ *route.Cutover }

func (sleepingCutover) FinishHandshakes(context.Context) error { return nil }
func (sleepingCutover) Drain(context.Context) error            { return nil }

// Freeze implements [migrate.Source].
func (Asleep) Freeze(context.Context, state.Pod) error { return nil }

// Dump implements [migrate.Source].
func (s Asleep) Dump(_ context.Context, p migrate.Plan) (migrate.Dump, error) {
	return &sleepingDump{Asleep: s, plan: p, images: make(chan migrate.Image, 2)}, nil
}

// sleepingDump adds what the host has of a sleeping pod: its packets and its tracked connections.
type sleepingDump struct {
	Asleep
	plan   migrate.Plan
	images chan migrate.Image
}

func (d *sleepingDump) Images() <-chan migrate.Image { return d.images }

func (*sleepingDump) Cancel() error { return nil }

func (d *sleepingDump) Run(ctx context.Context, onLock, onDumped func() error) error {
	uid := d.plan.Pod.UID
	if err := onLock(); err != nil {
		return err
	}
	held, err := d.Router.TakeHeld(uid)
	if err := errors.Join(err, d.Store.AddPackets(uid, held)); err != nil {
		return err
	}
	names, err := d.Flows.Save(ctx, d.plan, d.Store.Data(uid))
	if err != nil {
		return err
	}
	d.images <- migrate.Image{Name: sleepstore.RecordFile, Path: d.Store.RecordPath(uid)}
	if err := sendImages(ctx, d.Store.Data(uid), names, d.images); err != nil {
		return err
	}
	close(d.images)
	return onDumped()
}

// Thaw implements [migrate.Source]. The pod stays asleep, unless it has woken before the freeze.
func (s Asleep) Thaw(ctx context.Context, p migrate.Plan) error {
	return s.callBack(p, func() { s.Packets.RecallTo(ctx, p, s.Store.AddPackets) })
}

// Revive implements [migrate.Source]. A target wakes no pod before the move is complete, so the connections are still valid.
func (s Asleep) Revive(_ context.Context, p migrate.Plan) error {
	return s.callBack(p, func() {})
}

func (s Asleep) callBack(p migrate.Plan, recall func()) error {
	c, err := s.Router.Cutover(p.Pod.UID, "")
	if errors.Is(err, route.ErrNoPod) || s.Store.State(p.Pod.UID) != sleepstore.Asleep {
		return nil
	} else if err != nil {
		return err
	}
	if !c.Diverted() {
		return nil
	}
	if err := c.Undivert(); err != nil {
		return err
	}
	recall()
	return nil
}
