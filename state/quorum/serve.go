package quorum

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// resume opens the server's state and starts Raft on it. If the state is empty, it returns the disk instead. Corrupt state is set
// aside, because using it could mean voting twice, or lacking an acknowledged entry.
func (q *Quorum) resume() (*raftNode, *disk, error) {
	d, err := openDisk(q.cfg.Dir, newLogger(q.log))
	if errors.Is(err, errDamaged) {
		q.log.Error("this server's Raft state is damaged: setting it aside and rejoining",
			"cause", err, "dir", filepath.Join(q.cfg.Dir, damagedDir))
		if err = setAside(q.cfg.Dir); err == nil {
			d, err = openDisk(q.cfg.Dir, newLogger(q.log))
		}
	}
	if err != nil {
		return nil, nil, err
	}
	blank, err := d.blank()
	if blank {
		return nil, d, nil
	}
	var s *raftNode
	if err == nil {
		err = d.recovering()
	}
	if err == nil {
		s, err = q.startRaft(d)
	}
	if err != nil {
		return nil, nil, errors.Join(err, d.Close())
	}
	return s, nil, nil
}

// serve is a server's main loop, until the quorum is closed. It starts with either a running Raft instance or a blank disk. When
// the mesh removes the server, it deletes its log and joins again.
func (q *Quorum) serve(s *raftNode, d *disk) error {
	m := newMachine(q.viewCache)
	for {
		stop, was := func() {}, s != nil
		if !was {
			stop = q.startFollowing(m)
			s = q.join(d)
		}
		if s == nil {
			return d.Close()
		}
		ctx, cancel := context.WithCancel(q.ctx)
		if !q.tasks.spawn(func() { q.watchGenerations(ctx) }) {
			cancel()
		}
		out := q.runRaft(s, was, stop)
		cancel()
		stop()
		q.raftNode.Store(nil)
		err := s.close()
		switch {
		case !out:
			return err
		case q.outdated(s):
			q.log.Error("the mesh was recovered without this server: rejoining; entries that only it had are lost", "dir", q.cfg.Dir, "error", err)
		default:
			q.log.Warn("the mesh has removed this server: deleting its log", "dir", q.cfg.Dir, "error", err)
		}
		m = s.machine // follow another server from this position
		if d = q.resetDisk(); d == nil {
			return nil
		}
		s = nil
	}
}

// join waits until a server with a blank disk may start Raft, and starts it. It returns nil when the quorum is closed.
func (q *Quorum) join(d *disk) *raftNode {
	for {
		s, why, err := q.tryJoin(d)
		if s != nil {
			q.waitFor("")
			return s
		}
		if err != nil {
			why = err.Error()
		}
		q.waitFor(why)
		if !q.sleep(q.cfg.timing.heartbeat) {
			return nil
		}
	}
}

func (q *Quorum) tryJoin(d *disk) (s *raftNode, why string, err error) {
	switch ok, why := q.mayBootstrap(q.ctx); {
	case ok:
		if err := q.bootstrap(d); err != nil {
			return nil, "", err
		}
		s, err := q.startRaft(d)
		return s, "", err
	case why != "":
		return nil, why, nil
	}
	a, err := q.askMembership(request{Join: &joining{Node: q.cfg.Node, Blank: true}})
	switch {
	case err != nil:
		q.log.Debug("could not ask the leader to join as a server", "error", err)
		return nil, "no leader of the mesh answers", nil
	case a.Member != "":
		return nil, "this server has lost its log: waiting for the leader to remove it, so that it can rejoin", nil
	case !a.Server:
		return nil, notRegistered, nil
	}
	if a.Era > 0 {
		if err := d.SetUint64([]byte(generationKey), a.Era); err != nil {
			return nil, "", err
		}
	}
	s, err = q.startRaft(d)
	return s, "", err
}

// runRaft keeps this server in the Raft configuration until the quorum is closed. It returns true if the mesh removes the server.
// was means that it has been a member before. settled is called while it has a vote.
func (q *Quorum) runRaft(s *raftNode, was bool, settled func()) (out bool) {
	for q.sleep(q.cfg.timing.heartbeat) {
		if q.outdated(s) {
			return true
		}
		m := s.members()
		was = was || m.suffrage(q.cfg.Node) != ""
		votes := m.suffrage(q.cfg.Node) == voter
		if votes {
			settled()
			_ = os.RemoveAll(filepath.Join(q.cfg.Dir, damagedDir)) // no longer needed
			q.waitFor("")
			if s.leader() != "" {
				continue
			}
		}
		a, err := q.askMembership(request{Join: &joining{Node: q.cfg.Node, Term: s.raft.CurrentTerm(), Applied: s.raft.AppliedIndex()}})
		q.observeGeneration("", a.Era) // it may come before any answer to watchGenerations
		switch {
		case err != nil:
			q.log.Debug("could not ask the leader to join as a server", "error", err)
		case a.Member == "" && was:
			return true
		case a.Member == "" && !a.Server:
			q.waitFor(notRegistered)
		case !votes:
			q.waitFor("this server is catching up, and gets a vote afterwards")
		}
	}
	return false
}

// resetDisk wipes the directory and reopens it, retrying until that succeeds. It returns nil when the quorum is closed.
func (q *Quorum) resetDisk() *disk {
	for {
		err := wipe(q.cfg.Dir)
		if err == nil {
			var d *disk
			if d, err = openDisk(q.cfg.Dir, newLogger(q.log)); err == nil {
				return d
			}
		}
		q.waitFor(fmt.Sprintf("its directory can't be emptied: %v", err))
		if !q.sleep(q.cfg.timing.heartbeat) {
			return nil
		}
	}
}

// leaveRaft removes a former server from the Raft configuration. Its state is kept until the leader confirms the removal, because
// it may have to be a server again if the mesh needs its vote.
func (q *Quorum) leaveRaft() {
	for {
		n, ago, _ := q.follower.Load().lastInfo()
		if ago >= 0 {
			m := members{n.Voters, n.Joining}
			if !hasState(q.cfg.Dir) && m.suffrage(q.cfg.Node) == "" {
				return
			}
			if q.tryLeaveRaft() {
				return
			}
		}
		if !q.sleep(q.cfg.timing.heartbeat) {
			return
		}
	}
}

func (q *Quorum) tryLeaveRaft() bool {
	a, err := q.askMembership(request{Leave: q.cfg.Node})
	if err == nil && a.Member == "" {
		if err = wipe(q.cfg.Dir); err == nil {
			_ = os.Remove(q.cfg.Dir) // fails if it holds anything else
			q.waitFor("")
			return true
		}
	}
	if err != nil {
		q.log.Debug("could not ask the leader to remove this former server", "error", err)
	}
	q.waitFor("waiting for the leader to remove this former server")
	return false
}

const notRegistered = "the mesh does not know this node as a server"

// askMembership asks the leader about this node's place in Raft's configuration.
func (q *Quorum) askMembership(r request) (answer, error) {
	ctx, cancel := context.WithTimeout(q.ctx, 2*q.cfg.timing.rpc)
	defer cancel()
	return q.ask(ctx, r)
}

// sleep waits for d, or until a later recovery generation is seen. It returns false when the quorum is closed.
func (q *Quorum) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-q.newGeneration:
		return true
	case <-q.ctx.Done():
		return false
	}
}

// waitFor sets Status.Waiting. "" clears it.
func (q *Quorum) waitFor(what string) {
	if before := q.waiting.Swap(&what); what != "" && (before == nil || *before != what) {
		q.log.Info("waiting for a Raft membership change", "cause", what)
	}
}
