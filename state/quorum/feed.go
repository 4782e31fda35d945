package quorum

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"reflect"
	"slices"
	"time"
)

// snapshotsAtOnce limits concurrent snapshot transfers. Each needs as much memory as the encoded state.
const snapshotsAtOnce = 4

// snapshotRatio is about how much smaller than [state.View.Size] a compressed snapshot is.
const snapshotRatio = 4

// feed streams the state to followers: a snapshot if they need one, and then each command as it is applied. All followers read
// the machine's one tail, so a slow one holds at most a batch in memory. If it falls off the tail, it gets a snapshot.
type feed struct {
	*raftNode
	snapshots chan struct{}
}

func newFeed(s *raftNode) *feed { return &feed{s, make(chan struct{}, snapshotsAtOnce)} }

// run serves until the listener is closed.
func (f *feed) run() {
	for {
		c, err := f.follows.Accept()
		if err != nil {
			return
		}
		if !f.tasks.spawn(func() { f.serve(c) }) {
			_ = c.Close()
		}
	}
}

// serve feeds one follower until it disconnects or is too slow.
func (f *feed) serve(c net.Conn) {
	defer c.Close()
	conn := deadlineConn{c, f.timing.stall(), f.timing.stall()}
	var h hello
	if err := readMessage(conn, frameHello, &h); err != nil {
		f.log.Debug("could not read a follower's hello", "from", c.RemoteAddr(), "error", err)
		return
	}
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		return
	}
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	if !f.tasks.spawn(func() {
		_, _ = c.Read(make([]byte, 1)) // a follower sends nothing more, so it has disconnected
		cancel()
	}) {
		return
	}
	h.Node = cmp.Or(peerOf(c), h.Node) // so that a node has one pin, whatever it calls itself
	if h.Large {
		conn.write = f.timing.largeTimeout()
	}
	t := &feedSession{feed: f, conn: conn, at: h.At, hello: h}
	t.w = bufio.NewWriterSize(t, maxPart)
	switch err := t.run(ctx); {
	case errors.Is(err, errSwitch):
		select { // the follower closes the stream, once it has read all of it
		case <-ctx.Done():
		case <-time.After(f.timing.largeTimeout()):
		}
	case errors.Is(err, os.ErrDeadlineExceeded):
		f.log.Warn("dropped a follower that is too slow", "follower", h.Node)
	case err != nil && ctx.Err() == nil:
		f.log.Debug("a follower disconnected", "follower", h.Node, "error", err)
	}
}

// A feedSession is the stream to one follower.
type feedSession struct {
	*feed
	conn     net.Conn
	w        *bufio.Writer
	at       position // the follower's position
	hello    hello
	info     serverInfo // as last sent, without its index
	informed bool
	beat     *time.Ticker
}

// run sends server info and everything that the follower lacks, until ctx ends.
func (t *feedSession) run(ctx context.Context) error {
	changed := t.machine.viewCache.watch(ctx)
	t.beat = time.NewTicker(t.timing.beat())
	defer t.beat.Stop()
	if err := errors.Join(t.sendInfo(), t.acceptSaved()); err != nil {
		return err
	}
	for ctx.Err() == nil {
		more, err := t.advance(ctx)
		if err != nil {
			return err
		}
		if more { // the index tells the follower that it is still behind
			t.informed = false
			if err := t.sendInfo(); err != nil {
				return err
			}
			continue
		}
		if t.hello.Large && (!t.ahead() || !t.leads()) {
			return t.switchStream()
		}
		if t.raftNode.leader() != t.info.Leader {
			err = t.sendInfo()
		}
		if err = errors.Join(err, t.w.Flush()); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-t.beat.C:
			if err := t.sendInfo(); err != nil {
				return err
			}
			if t.replaced(ctx) {
				err = t.snapshot(ctx, true)
			}
			if err != nil {
				return err
			}
		case <-ctx.Done():
		}
	}
	return nil
}

// advance sends the next batch of entries, or a snapshot, and reports whether there may be more.
func (t *feedSession) advance(ctx context.Context) (more bool, err error) {
	entries, err := t.machine.after(t.at)
	if err != nil {
		return true, t.snapshot(ctx, errors.Is(err, errDiverged))
	}
	size := 0
	for _, e := range entries {
		size += len(e.data)
	}
	if t.tooLarge(size) {
		return false, t.switchStream()
	}
	for _, e := range entries {
		if err := writeEntry(t.w, e); err != nil {
			return false, err
		}
		t.at = e.at
	}
	return len(entries) == batch || size >= largeBatch, nil
}

// Write pins the tail while a large stream advances. Its follower would otherwise need one snapshot after another.
func (t *feedSession) Write(b []byte) (n int, err error) {
	for part := range slices.Chunk(b, maxPart) {
		if t.hello.Large {
			t.machine.pin(t.hello.Node, pin{t.at.Index, time.Now().Add(t.timing.stall())})
		}
		wrote, err := t.conn.Write(part)
		if n += wrote; err != nil {
			return n, err
		}
	}
	return n, nil
}

func (t *feedSession) tooLarge(size int) bool {
	return size >= largeBatch && t.hello.Frugal && !t.hello.Large
}

// switchStream has the follower continue on a large stream, or leave one.
func (t *feedSession) switchStream() error {
	return cmp.Or(writeFrame(t.w, frameSwitch), t.w.Flush(), errSwitch)
}

// sendInfo sends this server's view of the mesh, or only a beat if the follower has that.
func (t *feedSession) sendInfo() error {
	m := t.members()
	n := serverInfo{Mesh: t.machine.view().MeshID(), Era: t.generation, Leader: t.raftNode.leader(), Term: t.raft.CurrentTerm(), Voters: m.voters, Joining: m.joining}
	have, committed := t.machine.view().Index(), t.lag.committed.Load()
	if t.hello.Frugal && t.informed && committed <= have && reflect.DeepEqual(n, t.info) {
		return errors.Join(writeFrame(t.w, frameBeat, make([]byte, beatPadding)), t.w.Flush())
	}
	t.info, t.informed = n, true
	n.Index = max(have, committed)
	return errors.Join(writeMessage(t.w, frameInfo, n), t.w.Flush())
}

// snapshot writes the whole state.
func (t *feedSession) snapshot(ctx context.Context, replaced bool) error {
	if replaced && t.raftNode.leader() == "" {
		return errors.New("the follower has a different history, and there is no leader to decide which is right")
	}
	if t.tooLarge(t.machine.view().Size() / snapshotRatio) {
		return t.switchStream()
	}
	for waiting := true; waiting; {
		select {
		case t.snapshots <- struct{}{}:
			defer func() { <-t.snapshots }()
			waiting = false
		case <-t.beat.C:
			if err := t.sendInfo(); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	v := t.machine.view()
	t.at = positionOf(v)
	if err := errors.Join(writeSnapshot(t.w, v, replaced, t.hello.Deflate), t.w.Flush()); err != nil {
		return fmt.Errorf("sending a snapshot: %w", err)
	}
	return nil
}

// replaced reports whether the follower is certainly ahead of the mesh, which means that its history was discarded by a recovery.
// Only the leader can tell.
func (t *feedSession) replaced(ctx context.Context) bool {
	return t.ahead() && t.leads() && t.barrier(ctx) == nil && t.ahead()
}

func (t *feedSession) ahead() bool { return t.at.Index > t.machine.view().Index() }
