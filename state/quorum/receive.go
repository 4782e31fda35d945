package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
)

// Problems with a server's stream, as shown to the user.
const (
	// anotherMesh occurs if all servers have started over, for example on new disks. Believing them would drop every pod.
	anotherMesh = "the servers belong to a different mesh than this node; if that is intended, restart this agent"
	// staleGeneration occurs if servers return that were lost when the mesh was recovered.
	staleGeneration = "a server does not know yet that the mesh was recovered"
	tooOld          = "this agent is too old for the mesh and receives no more updates: upgrade it"
)

// receive applies a server's stream until it ends.
func (f *follower) receive(s *session) error {
	for {
		f.arriving.Store(false)
		if _, err := s.r.Peek(1); err != nil {
			return err
		}
		f.arriving.Store(true)
		kind, payload, err := readFrame(s.r)
		if err != nil {
			return err
		}
		switch kind {
		case frameInfo:
			var n serverInfo
			if err = json.Unmarshal(payload, &n); err == nil {
				err = f.observe(n)
			}
		case frameBeat:
		case frameSwitch:
			err = errSwitch
		case frameResume:
			err = f.resumeSaved()
		case frameEntry:
			err = f.apply(payload)
		case frameSnapshot:
			err = f.restore(payload, s.r)
		default:
			err = fmt.Errorf("frame of type %d", kind)
		}
		if f.machine.view().Index() > 0 {
			f.saved.Store(nil)
		}
		if err != nil {
			return err
		}
	}
}

// observe records a server's info, unless the server belongs to another mesh or an earlier recovery generation.
func (f *follower) observe(n serverInfo) error {
	if !sameMesh(n.Mesh, f.View().MeshID()) {
		return f.report(anotherMesh, nil)
	}
	if f.observeGeneration(n.Mesh, n.Era); n.Era < f.generation.Load() {
		return f.report(staleGeneration, nil)
	}
	f.lag.committed.Store(n.Index)
	f.mu.Lock()
	before := f.info.Leader
	f.info, f.heard = n, time.Now()
	f.mu.Unlock()
	if n.Leader != before {
		f.newLeader.notify()
		f.viewCache.wake()
	}
	return nil
}

// sameMesh reports whether two IDs may belong to one mesh. An empty ID matches any.
func sameMesh(a, b string) bool { return a == b || a == "" || b == "" }

func (f *follower) apply(payload []byte) error {
	index, data, err := readEntry(payload)
	if err != nil {
		return err
	}
	switch have := f.machine.view().Index(); {
	case index <= have: // already received from the previous server
		return nil
	case index > have+1:
		return fmt.Errorf("command %d came after %d", index, have)
	}
	if _, err := f.machine.apply(data); err != nil {
		return f.report(tooOld, err)
	}
	return f.report("", nil)
}

// restore installs a snapshot. A server sends one only if this node can't continue from its position.
func (f *follower) restore(head []byte, r io.Reader) error {
	var h snapshotHead
	if err := json.Unmarshal(head, &h); err != nil {
		return err
	}
	fresh, err := readSnapshot(r, h.Deflated)
	if err != nil {
		return err
	}
	have, got := f.machine.view(), fresh.View()
	switch mesh := f.View().MeshID(); {
	case positionOf(got) != h.At:
		return fmt.Errorf("a snapshot of %v is of %v", h.At, positionOf(got))
	case mesh != "" && got.MeshID() != mesh:
		return f.report(anotherMesh, nil)
	case h.Replaced:
		f.log.Error("the mesh was recovered from an older state than this node had", "heard", have.Index(), "mesh", got.Index())
		f.machine.set(fresh)
		f.viewCache.replace(got)
		f.dropLease()
	case got.Index() > have.Index(): // otherwise another server was faster
		f.viewCache.publish(f.machine.set(fresh))
	}
	return f.report("", nil)
}

// report records a problem, logs it once, and returns it as an error. "" clears the problem.
func (f *follower) report(problem string, why error) error {
	f.mu.Lock()
	before := f.problem
	f.problem = problem
	f.mu.Unlock()
	if problem == "" {
		return nil
	}
	if problem != before {
		f.log.Error(problem, "cause", why)
	}
	return errors.Join(errors.New(problem), why)
}
