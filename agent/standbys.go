package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// standbys keep what this node's pods are on other nodes, and what pods of others are here. The latest whole one is in the committed
// state: from that a pod goes on, and older ones are removed.
type standbys struct {
	pods *pods
	log  *slog.Logger

	transport *transport.Transport

	ended  chan struct{} // says that a renewal has ended; coalesces
	coming coming

	mu       sync.Mutex
	renewals map[string]*renewal // by UID of the pod
}

const (
	// renewAgain is how soon it is tried again to renew a standby.
	renewAgain = 5 * time.Second
	// standbyPatience is how long one that is under way waits for a link that is cut. Then there may be a better node for it.
	standbyPatience = 30 * time.Second
	// captureTime is for how long an agent that ends goes on with a checkpoint that it is making. With a lease below 5 s the fence may freeze
	// the pod before.
	captureTime = 3 * time.Second
)

// renewal is how the standby of a pod is kept.
type renewal struct {
	lineage *lineage  // nil: the next one begins another
	node    string    // has the last of them
	begun   time.Time // the latest
	ended   time.Time // the one before that, if it is going
	next    time.Time // when the next is due
	going   bool
	urgent  bool   // the one that is going: what the pod sends waits for it
	trouble string // why it has failed, "" if it has not

	missed   time.Time         // since when the node that has the standby is found to be away
	refusing map[string]string // nodes that couldn't run the pod when they were asked, and why

	// Of a pod that commits its output to it: what it has sent since then waits, and how long it did at most when the last of it left.
	since  time.Time
	waited time.Duration
}

func newStandbys(p *pods, t *transport.Transport, log *slog.Logger) *standbys {
	return &standbys{pods: p, log: log, transport: t, ended: make(chan struct{}, 1), renewals: map[string]*renewal{}}
}

func (x *standbys) peer(node string) peer {
	return peer{node: node, transport: x.transport, link: newLink(node, standbyPatience, x.log)}
}

// keep renews standbys when they are due, and removes those that nobody needs, until ctx ends.
func (x *standbys) keep(ctx context.Context) {
	defer x.bequeath()
	var renewing sync.WaitGroup
	defer renewing.Wait()
	var swept time.Time
	for x.await(ctx) {
		v := x.pods.ledger.View()
		x.retain(v)
		var able []state.Pod
		for _, s := range v.Pods() {
			if s.Node == x.pods.node && s.Migration != "" { // the move may continue it
				continue
			}
			if _, ours := x.pods.owned(s); !ours || s.Standby == nil || s.Stopped || s.Deleting {
				x.forget(s.UID)
				continue
			}
			if waits, err := x.pods.awaitsStart(s); waits || err != nil || x.pods.isBusy(s.UID) {
				continue
			}
			able = append(able, s)
		}
		for _, s := range x.inTurn(able) {
			if r := x.due(s); r != nil {
				renewing.Go(func() { x.done(ctx, s, r, x.renew(ctx, s, r)) })
			}
		}
		if time.Since(swept) < lookEvery {
			continue
		}
		swept = time.Now()
		if err := x.sweep(v); err != nil {
			x.log.Error("removing old standbys", "err", err)
		}
	}
}

// notBefore is how soon it is looked again at the earliest: what is due may have to wait for something else.
const notBefore = 100 * time.Millisecond

// await returns when a renewal may be due, or after lookEvery; false says that ctx has ended.
func (x *standbys) await(ctx context.Context) bool {
	pause := lookEvery
	x.mu.Lock()
	full := x.full()
	for _, r := range x.renewals {
		if !r.going && (r.urgent || !full) { // else the end of another one tells
			pause = min(pause, max(time.Until(r.next), notBefore))
		}
	}
	x.mu.Unlock()
	select {
	case <-ctx.Done():
		return false
	case <-x.ended:
	case <-time.After(pause):
	}
	return true
}

// due begins the next renewal of a pod's standby if it is time, none is going on, and it needn't wait for those of other pods.
func (x *standbys) due(s state.Pod) *renewal {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.renewals[s.UID]
	if r == nil {
		r = &renewal{since: time.Now()}
		x.renewals[s.UID] = r
	}
	r.heed(*s.Standby)
	urgent := s.CommitsOutput()
	if r.going || time.Now().Before(r.next) || !urgent && x.full() {
		return nil
	}
	r.going, r.urgent, r.begun = true, urgent, time.Now()
	r.next = r.begun.Add(s.Standby.Every)
	return r
}

// heed has the next one begin sooner if the interval was made shorter since the last, or the mesh has lost that.
func (r *renewal) heed(s state.Standby) {
	if r.going || r.trouble != "" || r.lineage == nil {
		return
	}
	if s.Checkpoint == "" {
		s.Every = renewAgain // by then this node has heard of one that was just agreed on
	}
	if latest := r.ended.Add(max(s.Every, r.lineage.last.Paused)); latest.Before(r.next) {
		r.next = latest
	}
}

func (x *standbys) done(ctx context.Context, s state.Pod, r *renewal, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r.going, r.ended = false, time.Now()
	select {
	case x.ended <- struct{}{}:
	default:
	}
	if err == nil {
		r.trouble = ""
		r.next = renewAt(r.begun, time.Now(), r.lineage.last, s.Standby.Every)
		return
	}
	rest := min(renewAgain, s.Standby.Every)
	if !r.lineage.owes() { // the next try freezes the pod
		rest = max(rest, time.Since(r.begun)/8)
	}
	r.next = time.Now().Add(rest)
	if now := err.Error(); now != r.trouble && ctx.Err() == nil {
		r.trouble = now
		x.log.Warn("a standby can't be renewed", "pod", s.Name, "err", err)
	}
}

// renewAt says when a standby is due whose last renewal has ended now: if the next one takes as long, it arrives just before the last is as old as the
// owner chose, and never is more lost with the host. Where that would be all the time, link and nodes rest an eighth as long as a renewal takes, and
// the pod runs four times as long as it stands still.
func renewAt(begun, now time.Time, last checkpoint.Checkpoint, every time.Duration) time.Time {
	took := now.Sub(begun)
	rest := max(last.Taken.Add(every*9/10).Sub(now)-took, took/8, 4*last.Paused)
	return now.Add(max(min(rest, every-took), last.Paused))
}

func (x *standbys) forget(uid string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.renewals[uid]; r != nil && !r.going {
		x.endLineage(r)
		delete(x.renewals, uid)
	}
}

// retain forgets pods that are gone.
func (x *standbys) retain(v state.View) {
	there := map[string]bool{}
	for _, s := range v.Pods() {
		there[s.UID] = true
	}
	x.mu.Lock()
	all := slices.Collect(maps.Keys(x.renewals))
	x.mu.Unlock()
	for _, uid := range all {
		if !there[uid] {
			x.forget(uid)
		}
	}
}

// endLineage has the next standby begin anew.
func (x *standbys) endLineage(r *renewal) {
	if r.lineage == nil {
		return
	}
	if err := r.lineage.close(); err != nil {
		x.log.Warn("a pod's memory is still looked at for its standby", "err", err)
	}
	if r.lineage.owed {
		last := r.lineage.last
		if err := errors.Join(x.pods.disinherit(last.Pod.UID), x.pods.checkpoints.Remove(last.Name)); err != nil {
			x.log.Warn("a standby that was not sent takes room", "err", err)
		}
	}
	r.lineage = nil
}

// bequeath leaves to the next agent what it needs to go on with the standbys of pods.
func (x *standbys) bequeath() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for uid, r := range x.renewals {
		if r.lineage == nil {
			continue
		}
		if err := x.pods.bequeath(uid, r.node, r.lineage); err != nil {
			x.log.Warn("the next agent will send all of a pod to its standby", "uid", uid, "err", err)
		}
	}
}

// trouble says why the standby of a pod of this node is not renewed, or returns "".
func (x *standbys) trouble(uid string) string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.renewals[uid]; r != nil {
		return r.trouble
	}
	return ""
}

// renew makes a checkpoint of a pod and sends what of it is new to another node. When that has all of it on its disk the mesh is told.
func (x *standbys) renew(ctx context.Context, s state.Pod, r *renewal) (err error) {
	if r.lineage == nil {
		if r.lineage, r.node, err = x.pods.inherit(s); err != nil {
			x.log.Warn("all of a pod is sent to its standby", "pod", s.Name, "err", err)
		}
		x.insure(s, r)
	}
	node, err := x.target(s, r)
	if err != nil {
		return err
	}
	var arrived checkpoint.Arrived
	if r.lineage.owes() && x.goesOn(s, r, node) {
		if arrived, err = x.resume(ctx, s, r); err != nil {
			return err
		}
	}
	if !x.goesOn(s, r, node) {
		x.endLineage(r)
		if r.lineage, err = x.begin(ctx, s, node); err != nil {
			return r.refusedBy(node, err)
		}
		r.node, r.refusing, r.missed = node, nil, time.Time{}
	}
	if !r.lineage.owed {
		longer, cancel := outlive(ctx, captureTime) // else an agent that ends would lose what it knows of the other node
		defer cancel()
		before := r.lineage.next
		if _, err := x.pods.checkpoint(longer, s, checkpoint.Checkpoint{Name: "standby-" + s.Name + "-" + newID(), Standby: true}, r.lineage); err != nil {
			if r.lineage.next != before || before == 0 { // else it was refused, as while somebody has a shell in the pod
				x.endLineage(r)
			}
			return err
		}
		r.lineage.owed, arrived = true, nil
		x.insure(s, r)
	}
	if err := x.deliver(ctx, s.UID, node, r.lineage, arrived); err != nil {
		if !passes(err) && ctx.Err() == nil {
			x.endLineage(r)
		}
		return err
	}
	c := r.lineage.last
	if s.CommitsOutput() {
		err = x.letOut(s, r, c.Taken)
	}
	if len(c.Pages) > 0 {
		if err := x.pods.checkpoints.Spend(c.Name); err != nil {
			x.log.Warn("a standby takes more room here than it needs", "pod", s.Name, "err", err)
		}
	}
	return err
}

// outlive returns a context that ends so much later than ctx.
func outlive(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(by, cancel) })
	return longer, func() { stop(); cancel() }
}

// passes says whether the same standby can be delivered later: what has changed since the one before is in it alone. Else the other node doesn't
// want it.
func passes(err error) bool {
	return errors.Is(err, migrate.ErrStopped) || errors.Is(err, errLater) || lost(err)
}

// deliver sends a node what hasn't arrived of the last standby of a lineage, and tells the mesh.
func (x *standbys) deliver(ctx context.Context, uid, node string, l *lineage, arrived checkpoint.Arrived) error {
	c := l.last
	write := func(w io.Writer) error { return x.pods.checkpoints.SendRest(ctx, c.Name, arrived, w) }
	if err := x.peer(node).send(ctx, frameStandby, call{}, write); err != nil {
		return fmt.Errorf("sending it to %s: %w", node, err)
	}
	told, err := x.pods.ledger.Propose(ctx, state.KeepStandby{
		UID: uid, Epoch: c.Pod.Epoch, Owner: x.pods.node, Node: node, Checkpoint: c.Name, Taken: c.Taken, Paused: c.Paused, Run: c.Pod.Standby.Run,
	})
	if err != nil {
		return fmt.Errorf("telling the mesh: %w", err)
	}
	if !told.OK {
		return errors.New(told.Reason)
	}
	l.owed = false
	if err := x.pods.disinherit(uid); err != nil {
		x.log.Warn("what was left to another agent takes room", "uid", uid, "err", err)
	}
	return nil
}

// goesOn says whether the next standby continues the last. It doesn't if the mesh has given that up, nor for a container that was started anew.
func (x *standbys) goesOn(s state.Pod, r *renewal, node string) bool {
	if r.lineage == nil || r.node != node {
		return false
	}
	if before := r.lineage.last.Pod.Standby; before != nil && before.Run != s.Standby.Run {
		return false
	}
	if r.lineage.memory == nil {
		return true
	}
	c, err := x.pods.runtime.Checkpoint(s.UID)
	return err == nil && r.lineage.memory.fits(memoryOf(c))
}

// begin asks a node in which form a pod's standbys have to come, and whether it could run the pod: else a failover to it would be the end.
func (x *standbys) begin(ctx context.Context, s state.Pod, node string) (*lineage, error) {
	if err := x.removeUnsent(s); err != nil {
		return nil, err
	}
	plan := x.pods.goingNowhere(s)
	plan.Target, plan.Mode = node, migrate.PreCopy
	ahead, err := migrate.LookAhead(ctx, plan, source{x.pods.host}, x.peer(node))
	if err != nil {
		return nil, fmt.Errorf("asking %s: %w", node, err)
	}
	if len(ahead.Offer.Refusals) > 0 {
		return nil, &unableError{node, ahead.Offer.Refusals[0]}
	}
	l := &lineage{chunks: ahead.Offer.Chunks}
	if ahead.Offer.PagedStandbys {
		o := ahead.Offer // nobody is asked to take locked memory as pages, or what a parent has
		l.memory = &pagedLog{omits: migrate.Omissions{SharedPages: o.SharedPages, HugePages: o.HugePages, SegmentPages: o.SegmentPages}}
	}
	return l, nil
}

// removeUnsent removes the standbys of a pod that an earlier agent has made and not delivered. They may take the room that the next one needs.
func (x *standbys) removeUnsent(s state.Pod) error {
	all, err := x.pods.checkpoints.List()
	for _, c := range all {
		if c.Standby && c.Pod.UID == s.UID && c.Node == x.pods.node && c.Name != s.Standby.Checkpoint {
			if failed := x.pods.checkpoints.Remove(c.Name); !errors.Is(failed, checkpoint.ErrNotFound) {
				err = errors.Join(err, failed)
			}
		}
	}
	return err
}

// letOut lets leave what a pod had sent when the latest standby was taken.
func (x *standbys) letOut(s state.Pod, r *renewal, taken time.Time) error {
	if err := x.pods.router.Pass(s.UID); err != nil && !errors.Is(err, route.ErrNoPod) { // which has moved away
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	r.waited, r.since = time.Since(r.since), taken
	return nil
}

// outputWaits says how long what a pod of this node sends waits for its standby at most: the last time, or by now.
func (x *standbys) outputWaits(uid string) time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.renewals[uid]; r != nil {
		return max(r.waited, time.Since(r.since))
	}
	return 0
}

// sweep removes standbys that are not the latest of a pod, nor on their way to be it.
func (x *standbys) sweep(v state.View) error {
	all, err := x.pods.checkpoints.List()
	if err != nil {
		return err
	}
	for _, c := range all {
		if !c.Standby || x.needed(v, c) {
			continue
		}
		if err := x.pods.checkpoints.Remove(c.Name); err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return err
		}
	}
	useless := func(of checkpoint.Checkpoint, waits time.Duration) bool {
		return waits > partPatience || !x.needed(v, of)
	}
	return errors.Join(x.pods.checkpoints.DropParts(useless), x.pods.sweepBequests(v), x.pods.replicas.sweep(all))
}

func (x *standbys) needed(v state.View, c checkpoint.Checkpoint) bool {
	s, ok := v.Pod(c.Pod.Name)
	if !ok || s.UID != c.Pod.UID {
		return false
	}
	if s.Origin != nil && s.Origin.Checkpoint == c.Name && s.Node == x.pods.node {
		waits, err := x.pods.awaitsStart(s)
		return waits || err != nil
	}
	if s.Standby == nil {
		return false
	}
	newer := s.Standby.Epoch != s.Epoch || c.Taken.After(s.Standby.Taken)
	return s.Standby.Checkpoint == c.Name || c.Pod.Epoch == s.Epoch && newer
}
