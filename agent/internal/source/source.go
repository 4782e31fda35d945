package source

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/freeze"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/teardown"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inventory
	driver.Inspector
	driver.Manifests
	driver.Files
	driver.Freezer
	driver.Priority
	driver.Checker
}

// Source is this node as the source of a move. It implements [migrate.Source].
type Source struct {
	Driver       podDriver
	Node         *node.Node
	Flags        criu.Flags
	Freezer      *freeze.Freezer
	FrozenCopies *memsync.FrozenCopies
	Layers       *volumes.Store
	MemSync      *memsync.Syncer
	Packets      *network.Buffer
	Router       *network.Router
	Teardown     *teardown.Teardown
	FileSync     *filesync.Syncer
	Log          *slog.Logger
}

// DrainTimeout bounds how long a pod's sockets may take to empty before it is frozen all the same: a sender that its peer's
// window limits never does.
const DrainTimeout = 10 * time.Millisecond

// Layer implements [migrate.Source].
func (s *Source) Layer(ctx context.Context, d state.Digest, w io.Writer) error {
	return s.Layers.Export(ctx, d, w)
}

// Cutover implements [migrate.Source].
func (s *Source) Cutover(_ context.Context, p state.Pod, target string) (migrate.Cutover, error) {
	c, err := s.Router.Cutover(p.UID, target)
	if err != nil {
		return nil, err
	}
	return cutover{c, s.Log.With("pod", p.Name)}, nil
}

type cutover struct {
	*route.Cutover
	log *slog.Logger
}

// handshakesFor bounds how long new connections wait for those before them to be accepted: a round trip halfway around the world, and less
// than the second after which a client sends its SYN again.
const handshakesFor = 400 * time.Millisecond

// FinishHandshakes implements [migrate.Cutover]. To fail costs no more than those connections.
func (c cutover) FinishHandshakes(ctx context.Context) error {
	left, err := c.Cutover.FinishHandshakes(ctx, handshakesFor)
	if ctx.Err() == nil && (left > 0 || err != nil) {
		c.log.Warn("connections that are not accepted yet, or closed and not sent to their end, may be reset", "connections", left, "err", err)
	}
	return ctx.Err()
}

// Drain implements [migrate.Cutover].
func (c cutover) Drain(ctx context.Context) error {
	_, err := c.Cutover.Drain(ctx, DrainTimeout)
	return err
}

// Thaw implements [migrate.Source].
func (s *Source) Thaw(ctx context.Context, p migrate.Plan) error {
	return s.stay(ctx, p, func(*route.Cutover) error { return nil }, s.Packets.Recall)
}

// Revive implements [migrate.Source].
func (s *Source) Revive(ctx context.Context, p migrate.Plan) error {
	return s.stay(ctx, p, func(c *route.Cutover) error {
		status, err := s.Driver.Status(p.Pod.UID)
		if err != nil || status.Phase != driver.Frozen { // a revival before this one had come further: what it has now is new
			return err
		}
		ended, err := c.Disconnect()
		if err == nil {
			s.Log.Info("a frozen copy is revived, and its TCP connections are ended", "pod", p.Pod.Name, "move", p.ID, "connections", ended)
		}
		return err
	}, func(context.Context, migrate.Plan) {}) // its target is lost, with what it held
}

// stay is letGo for a pod that was about to move, and so was kept from new connections.
func (s *Source) stay(ctx context.Context, p migrate.Plan, before func(*route.Cutover) error, back func(context.Context, migrate.Plan)) error {
	if err := s.resume(ctx, p, before, back); err != nil {
		return err
	}
	if err := s.Router.Admit(p.Pod.UID); !errors.Is(err, route.ErrNoPod) {
		return err
	}
	return nil
}

// resume lets the frozen pod go on here. before is what comes first, while nothing of it runs and its egress is shut; back comes
// once it runs, if its packets went to the target, and ahead of those that have come here since.
func (s *Source) resume(ctx context.Context, p migrate.Plan, before func(*route.Cutover) error, back func(context.Context, migrate.Plan)) error {
	dir := s.Node.MoveDir(p.ID)
	if err := errors.Join(awaitDump(ctx, dir), s.FrozenCopies.Close(p.ID)); err != nil {
		return err
	}
	c, err := s.Router.Cutover(p.Pod.UID, "") // whether the mesh still knows the target doesn't matter
	if errors.Is(err, route.ErrNoPod) {
		return s.thawAlone(ctx, p)
	}
	if err != nil {
		return err
	}
	gone, err := s.gone(p.Pod.UID)
	if err != nil {
		return err
	}
	if gone { // it has ended, as a frozen pod can't by itself, and is started again as others are
		return errors.Join(c.OpenEgress(), c.Undivert(), s.Router.Release(p.Pod.UID), os.RemoveAll(dir))
	}
	if err := before(c); err != nil {
		return err
	}
	away, err := c.CallBack()
	if err != nil {
		return err
	}
	// The egress comes next: what the thawed pod sends must leave, or its peers wait for a time-out.
	if err := c.OpenEgress(); err != nil {
		return err
	}
	if err := s.Driver.Thaw(ctx, p.Pod.UID); err != nil {
		return err
	}
	if away {
		if err := s.Packets.Release(ctx, p.Pod, func() { back(ctx, p) }); err != nil {
			return err
		}
	}
	s.Freezer.ApplyLimits(ctx, p.Pod)
	return os.RemoveAll(dir)
}

// thawAlone thaws a pod that has no place in the network any more. As a rule it is gone with it, by a reboot, and is
// started again as the node's other pods are; if it is not, it does better without a network than frozen for ever.
func (s *Source) thawAlone(ctx context.Context, p migrate.Plan) error {
	gone, err := s.gone(p.Pod.UID)
	if err != nil {
		return err
	}
	if !gone {
		s.Log.Error("a pod goes on without its network, which somebody has removed", "pod", p.Pod.Name, "move", p.ID)
		if err := s.Driver.Thaw(ctx, p.Pod.UID); err != nil {
			return err
		}
	}
	return os.RemoveAll(s.Node.MoveDir(p.ID))
}

// gone says that no process of the pod is left.
func (s *Source) gone(uid string) (bool, error) {
	status, err := s.Driver.Status(uid)
	if errors.Is(err, driver.ErrNotFound) {
		return true, nil
	}
	return err == nil && !status.Live, err
}

// Retire implements [migrate.Source].
func (s *Source) Retire(ctx context.Context, p migrate.Plan) error {
	dir := s.Node.MoveDir(p.ID)
	if err := errors.Join(awaitDump(ctx, dir), s.FrozenCopies.Close(p.ID)); err != nil {
		return err
	}
	if err := s.Teardown.RemovePod(ctx, p.Pod, true); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// Resume lets a captured pod go on, and have what was sent to it meanwhile. It is as idempotent as Thaw.
func (s *Source) Resume(ctx context.Context, p migrate.Plan) error {
	return s.ResumeAndNotify(ctx, p, func() {})
}

// ResumeAndNotify is goOn that says when the pod, which was frozen, runs.
func (s *Source) ResumeAndNotify(ctx context.Context, p migrate.Plan, runs func()) error {
	return s.resume(ctx, p, func(*route.Cutover) error { return nil }, func(context.Context, migrate.Plan) { runs() })
}

// Image implements [migrate.Source].
func (s *Source) Image(_ context.Context, i migrate.Image, w io.Writer) (migrate.File, error) {
	f, err := os.Open(i.Path)
	if err != nil {
		return migrate.File{}, err
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(io.MultiWriter(w, sum), f)
	return migrate.File{Name: i.Name, Size: size, Digest: state.Digest(memsync.SHA256Digest(sum.Sum(nil)))}, err
}

var _ migrate.Source = (*Source)(nil)

// Upper implements [migrate.Source].
func (s *Source) Upper(p migrate.Plan) (migrate.Upper, error) { return s.FileSync.NewUpper(p) }

// Memory implements [migrate.Source].
func (s *Source) Memory(ctx context.Context, p migrate.Plan, pages io.Writer) (migrate.Memory, error) {
	return s.MemSync.Memory(ctx, p, pages)
}

// Freeze implements [migrate.Source].
func (s *Source) Freeze(ctx context.Context, p state.Pod) error { return s.Freezer.Freeze(ctx, p) }
