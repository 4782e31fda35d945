// Package rotation replaces the CA, the key for Secrets and the gossip key of a running mesh. The committed state names the keys
// of each phase by digest. Every node fetches them and reports, and one server then begins the next phase.
package rotation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/enroll"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	retryEvery     = time.Second
	idleEvery      = time.Minute
	attemptTimeout = time.Minute
)

// Rotator does one node's part of all rotations.
type Rotator struct {
	Dir       string // the identity directory
	Transport *transport.Transport
	Proposer  *cluster.Proposer
	Readiness func() cluster.Readiness
	SetGossip func(primary []byte, others ...[]byte) error
	Reseal    func(context.Context) error
	// Servers and Contacts are asked for a gossip key that this node has missed. Contacts are QUIC addresses of any nodes.
	Servers  *cluster.Persisted[transport.Place]
	Contacts func() []netip.AddrPort
	Log      *slog.Logger

	// gossipStep is the step of the gossip rotation that this node has been driving since gossipSince.
	gossipStep  uint64
	gossipSince time.Time
}

// Run works until ctx ends. caughtUp is closed when this node has registered and has a current view.
func (r *Rotator) Run(ctx context.Context, caughtUp <-chan struct{}) {
	if err := r.useGossipKeys(r.Transport.Identity().Keys(state.KeyGossip)); err != nil {
		r.Log.Error("loading the gossip keys", "err", err)
	}
	var catchingUp sync.WaitGroup
	defer catchingUp.Wait()
	catchingUp.Go(func() { r.runCatchUp(ctx) })
	select {
	case <-caughtUp:
	case <-ctx.Done():
	}
	loop := task.Loop{Wake: task.On(r.Proposer.Watch(ctx)), Every: idleEvery, Failed: task.LogOnce(r.Log.Warn, "rotating keys; will retry")}
	busy := func(p state.KeyPurpose) bool { return r.Proposer.View().Rotation(p).Busy() }
	loop.RunTimed(ctx, func(ctx context.Context) (again time.Duration, err error) {
		if err = r.reconcile(ctx); err != nil || slices.ContainsFunc(state.KeyPurposes(), busy) {
			again = retryEvery
		}
		return again, err
	})
}

func (r *Rotator) commit(ctx context.Context, c state.Command) error {
	return r.Proposer.Change(ctx, "rotating keys", c)
}

// reconcile does what the committed state asks of this node.
func (r *Rotator) reconcile(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	mesh, id := r.Proposer, r.Transport.Identity()
	v := mesh.View()
	if _, member := v.Node(id.Node); !member || !v.Gate(state.ReportKeys{}).OK {
		return nil
	}
	errs := r.Servers.Save(places(v, func(n state.Node) bool { return n.Server }))
	if v.NodeKey(id.Node) == "" {
		errs = errors.Join(errs, r.commit(ctx, state.ReportKeys{Node: id.Node, Key: id.PublicKey()}))
	} else if v.NodeKey(id.Node) != id.PublicKey() && (v.Rotation(state.KeyCA).Busy() || v.Rotation(state.KeySecrets).Busy()) {
		errs = errors.Join(errs, errors.New("the mesh knows this node by another node.key: remove it with drover node rm, and join again"))
	}
	for _, p := range state.KeyPurposes() {
		if !needs(v, id.Node, p) || !v.Rotation(p).Busy() && r.has(v, p) {
			continue
		}
		if err := mesh.Sync(ctx, "reading the rotation"); err != nil { // an old view would drop newer keys
			return err
		}
		v = mesh.View()
		err := r.follow(ctx, v, p)
		if r.drives(v, p) && (err == nil || errors.Is(err, errNoKey)) {
			err = errors.Join(err, r.advance(ctx, v, p, err))
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

func needs(v state.View, node string, p state.KeyPurpose) bool {
	return p != state.KeySecrets || v.HoldsKeys(node)
}

func places(v state.View, want func(state.Node) bool) (all []transport.Place) {
	for _, n := range v.Nodes() {
		if want(n) {
			all = append(all, transport.Place{Node: n.Name, Addr: n.Addr})
		}
	}
	return all
}

// has reports whether this node has exactly the keys of the current phase, and uses the right one.
func (r *Rotator) has(v state.View, p state.KeyPurpose) bool {
	if v.Rotation(p).Step == 0 {
		return true
	}
	have := r.Transport.Identity().Keys(p)
	want, ok := r.pick(v, p, have)
	return ok && reflect.DeepEqual(have, want)
}

// pick returns the keys of the current phase, if they are all among from.
func (r *Rotator) pick(v state.View, p state.KeyPurpose, from []transport.SharedKey) (keys []transport.SharedKey, ok bool) {
	holder := v.HoldsKeys(r.Transport.Node())
	for _, id := range v.AcceptedKeys(p) {
		i := slices.IndexFunc(from, func(k transport.SharedKey) bool { return k.ID() == id && (len(k.Secret) > 0 || !holder) })
		if i < 0 {
			return nil, false
		}
		key := from[i]
		if p == state.KeyGossip {
			key.Step, key.Unconfirmed = v.Rotation(p).Step, false
		}
		keys = append(keys, key)
	}
	return keys, true
}

var (
	errNoKey = errors.New("no server has sent the key")
	// errKeyLost follows the restore of a backup from before a rotation.
	errKeyLost = fmt.Errorf("%w, and none has it: rotate it again", errNoKey)
)

func (r *Rotator) fetch(ctx context.Context, v state.View, p state.KeyPurpose) ([]transport.SharedKey, error) {
	known, errs, notReady := r.Transport.Identity().Keys(p), errNoKey, r.Readiness()
	if keys, ok := r.pick(v, p, known); ok {
		return keys, nil
	}
	certain := v.NodeKey(r.Transport.Node()) == r.Transport.Identity().PublicKey() // or else servers withhold keys
	for _, at := range places(v, func(n state.Node) bool { return mayDrive(v, n, p) && n.Name != r.Transport.Node() }) {
		if why := notReady(at.Node); why != "" {
			certain, errs = false, fmt.Errorf("%w; %s: %s", errs, at.Node, why)
			continue
		}
		answer, err := r.Transport.AskKeys(ctx, at, p)
		if err != nil {
			errs = fmt.Errorf("%w; %s: %w", errs, at.Node, err)
		}
		certain = certain && answer.Current
		known = append(known, answer.Keys...)
		if keys, ok := r.pick(v, p, known); ok {
			return keys, nil
		}
	}
	inUse := func(k transport.SharedKey) bool { return k.ID() == v.Rotation(p).InUse() }
	if i := slices.IndexFunc(known, inUse); certain && p != state.KeyCA && i <= 0 { // starting over keeps this node's first key
		return nil, errKeyLost
	}
	return nil, errs
}

// follow carries out the current phase on this node, and reports that.
func (r *Rotator) follow(ctx context.Context, v state.View, p state.KeyPurpose) error {
	self, rotation := r.Transport.Node(), v.Rotation(p)
	if !r.has(v, p) {
		keys, err := r.fetch(ctx, v, p)
		if err == nil {
			err = r.store(keys)
		}
		if err == nil && p == state.KeyCA && !r.has(v, p) {
			if slices.ContainsFunc(r.waitingFor(v, p), v.HoldsKeys) { // they may still sign with the old CA
				return nil
			}
			err = (&enroll.Renewer{Dir: r.Dir, Transport: r.Transport, View: r.Proposer.View, Log: r.Log}).Renew(ctx)
		}
		if err != nil || !r.has(v, p) {
			return err
		}
	}
	if rotation.Phase == state.RotationIdle || slices.Contains(rotation.Done, self) {
		return nil
	}
	if p == state.KeyCA && rotation.Phase == state.RotationRetire {
		r.Transport.CloseUntrusted(v.NodeKey)
	}
	return r.commit(ctx, state.ReportKeys{Node: self, Key: r.Transport.Identity().PublicKey(), Purpose: p, Step: rotation.Step})
}

// store saves the keys of one purpose, and uses them.
func (r *Rotator) store(keys []transport.SharedKey) error {
	return r.Transport.UpdateIdentity(func(id *transport.Identity) (*transport.Identity, error) {
		id, err := id.StoreKeys(r.Dir, keys[0], keys[1:]...)
		if keys[0].Purpose == state.KeyGossip { // also after a failure: a full disk must not cut the node off
			err = errors.Join(err, r.useGossipKeys(keys))
		}
		return id, err
	})
}

func (r *Rotator) useGossipKeys(keys []transport.SharedKey) error {
	var others [][]byte
	for _, k := range keys[1:] {
		others = append(others, k.Secret)
	}
	return r.SetGossip(keys[0].Secret, others...)
}
