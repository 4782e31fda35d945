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
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/kernelstate"
	"github.com/drover-mesh/drover/agent/internal/network/flows"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/freeze"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/support"
	"github.com/drover-mesh/drover/internal/traversal"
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
	Backlog      *backlog.Reader
	Flags        criu.Flags
	Kernel       *kernelstate.Reader // nil if the kernel is too old
	Flows        *flows.Carrier
	Freezer      *freeze.Freezer
	FrozenCopies *memsync.FrozenCopies
	Landlocked   func(tid int) bool // see [preflight.Target]
	Layers       *volumes.Store
	MemSync      *memsync.Syncer
	Packets      *routing.Buffer
	Paths        traversal.Reporter
	Router       *routing.Router
	Teardown     *teardown.Teardown
	FileSync     *filesync.Syncer
	Finder       *fileid.Finder
	Sharing      *sharing.Volumes
	// Attach writes further images of a frozen pod to dir, and returns their names. It may be nil.
	Attach func(ctx context.Context, p migrate.Plan, dir string) ([]string, error)
	Log    *slog.Logger
}

var _ migrate.Source = (*Source)(nil)

// DrainTimeout limits how long a pod's sockets may drain before the pod is frozen anyway. A socket that is limited by its
// peer's window never drains.
const DrainTimeout = 10 * time.Millisecond

// Cutover implements [migrate.Source].
func (s *Source) Cutover(_ context.Context, p state.Pod, target string) (migrate.Cutover, error) {
	c, err := s.Router.Cutover(p.UID, target)
	if err != nil {
		return nil, err
	}
	return cutover{c, s.Log.With("pod", p.Name), func() { s.Packets.RepeatTails(p, target) }}, nil
}

// cutover adapts a route cutover to [migrate.Cutover].
type cutover struct {
	*route.Cutover
	log         *slog.Logger
	repeatTails func()
}

// handshakeTimeout limits how long new connections are held back while earlier ones are accepted. It covers a round trip
// halfway around the world, and is less than the second after which a client resends its SYN.
const handshakeTimeout = 400 * time.Millisecond

// FinishHandshakes implements [migrate.Cutover]. A failure affects only the pending connections, so it is just logged.
func (c cutover) FinishHandshakes(ctx context.Context) error {
	c.repeatTails() // this is the last call before the downtime
	left, err := c.Cutover.FinishHandshakes(ctx, handshakeTimeout)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		c.log.Warn("could not wait for new connections; an unfinished handshake may be reset", "err", err)
	case left > 0:
		c.log.Debug("connections are still being opened, accepted or closed", "connections", left)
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
	return s.abortDeparture(ctx, p, func(*route.Cutover) error { return nil }, s.Packets.Recall)
}

// Revive implements [migrate.Source].
func (s *Source) Revive(ctx context.Context, p migrate.Plan) error {
	return s.abortDeparture(ctx, p, func(c *route.Cutover) error {
		status, err := s.Driver.Status(p.Pod.UID)
		if err != nil || status.Phase != driver.Frozen { // an earlier attempt thawed the pod, so its connections are new
			return err
		}
		ended, err := c.Disconnect()
		if err == nil {
			s.Log.Info("revived a frozen copy and closed its TCP connections", "pod", p.Pod.Name, "move", p.ID, "connections", ended)
		}
		return err
	}, func(context.Context, migrate.Plan) {}) // the target is lost, and so are the packets that it held
}

// abortDeparture resumes a pod that was about to move, and lets it accept new connections again.
func (s *Source) abortDeparture(ctx context.Context, p migrate.Plan, before func(*route.Cutover) error, afterThaw func(context.Context, migrate.Plan)) error {
	if err := s.resume(ctx, p, before, afterThaw); err != nil {
		return err
	}
	if err := s.Router.Admit(p.Pod.UID); !errors.Is(err, route.ErrNoPod) {
		return err
	}
	return nil
}

// resume thaws a frozen pod on this node. It calls before while the pod is frozen and its egress is blocked. If the pod's
// packets were diverted to the target, it calls afterThaw once the pod runs, before it releases the packets that were held
// here.
func (s *Source) resume(ctx context.Context, p migrate.Plan, before func(*route.Cutover) error, afterThaw func(context.Context, migrate.Plan)) error {
	dir := s.Node.MoveDir(p.ID)
	if err := errors.Join(awaitDump(ctx, dir), s.FrozenCopies.Close(p.ID)); err != nil {
		return err
	}
	c, err := s.Router.Cutover(p.Pod.UID, "") // works even if the target has left the mesh
	if errors.Is(err, route.ErrNoPod) {
		return s.thawWithoutNetwork(ctx, p)
	}
	if err != nil {
		return err
	}
	gone, err := s.gone(p.Pod.UID)
	if err != nil {
		return err
	}
	if gone { // something killed the frozen pod; it is restarted like any other
		return errors.Join(c.OpenEgress(), c.Undivert(), s.Router.Release(p.Pod.UID), os.RemoveAll(dir))
	}
	if err := before(c); err != nil {
		return err
	}
	diverted, err := c.CallBack()
	if err != nil {
		return err
	}
	// Open the egress before the thaw. Otherwise the pod's first packets are dropped, and its peers wait for a timeout.
	if err := c.OpenEgress(); err != nil {
		return err
	}
	if err := s.Driver.Thaw(ctx, p.Pod.UID); err != nil {
		return err
	}
	if diverted {
		if err := s.Packets.Release(ctx, p.Pod, func() { afterThaw(ctx, p) }); err != nil {
			return err
		}
	}
	s.Freezer.ApplyLimits(ctx, p.Pod)
	if p.Source != p.Target { // a standby resumes too often for this
		support.LogCRIU(s.Log, p.ID, dir)
	}
	return os.RemoveAll(dir)
}

// thawWithoutNetwork thaws a pod whose network no longer exists. Usually a reboot ended the pod too, and it is restarted like
// any other. If it is still there, running without a network is better than staying frozen forever.
func (s *Source) thawWithoutNetwork(ctx context.Context, p migrate.Plan) error {
	gone, err := s.gone(p.Pod.UID)
	if err != nil {
		return err
	}
	if !gone {
		s.Log.Error("resuming a pod whose network was removed", "pod", p.Pod.Name, "move", p.ID)
		if err := s.Driver.Thaw(ctx, p.Pod.UID); err != nil {
			return err
		}
	}
	return os.RemoveAll(s.Node.MoveDir(p.ID))
}

// gone reports whether the pod has no process left.
func (s *Source) gone(uid string) (bool, error) {
	status, err := s.Driver.Status(uid)
	if errors.Is(err, driver.ErrNotFound) {
		return true, nil
	}
	return err == nil && !status.Live, err
}

// Resume thaws a pod after a checkpoint, and delivers the packets that were held for it. It is idempotent.
func (s *Source) Resume(ctx context.Context, p migrate.Plan) error {
	return s.ResumeAndNotify(ctx, p, func() {})
}

// ResumeAndNotify is like Resume, and calls onRunning once the frozen pod runs again.
func (s *Source) ResumeAndNotify(ctx context.Context, p migrate.Plan, onRunning func()) error {
	return s.resume(ctx, p, func(*route.Cutover) error { return nil }, func(context.Context, migrate.Plan) { onRunning() })
}

// Retire implements [migrate.Source].
func (s *Source) Retire(ctx context.Context, p migrate.Plan) error {
	dir := s.Node.MoveDir(p.ID)
	if err := errors.Join(awaitDump(ctx, dir), s.FrozenCopies.Close(p.ID)); err != nil {
		return err
	}
	if err := s.Teardown.Retire(ctx, p.Pod); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// Forget removes the work directory of a dump whose pod is gone.
func (s *Source) Forget(ctx context.Context, p migrate.Plan) error {
	dir := s.Node.MoveDir(p.ID)
	if err := awaitDump(ctx, dir); err != nil {
		return err
	}
	return os.RemoveAll(dir)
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

// Layer implements [migrate.Source].
func (s *Source) Layer(ctx context.Context, d state.Digest, w io.Writer) error {
	return s.Layers.Export(ctx, d, w)
}

// Upper implements [migrate.Source].
func (s *Source) Upper(p migrate.Plan) (migrate.Upper, error) { return s.FileSync.NewUpper(p) }

// Memory implements [migrate.Source].
func (s *Source) Memory(ctx context.Context, p migrate.Plan, pages io.Writer) (migrate.Memory, error) {
	return s.MemSync.Memory(ctx, p, pages)
}

// Freeze implements [migrate.Source].
func (s *Source) Freeze(ctx context.Context, p state.Pod) error { return s.Freezer.Freeze(ctx, p) }
