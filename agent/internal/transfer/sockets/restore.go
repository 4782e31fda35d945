package sockets

import (
	"context"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
)

// Restore accompanies the CRIU restores of a pod's containers. It keeps its state in memory: if the agent dies before the pod
// resumes, the next one starts the restore again.
type Restore struct {
	pod    Pod
	record record
	queues *backlog.Reader
	helper *helper // nil unless unix sockets are provided
}

// Prepare creates what CRIU needs before it reads the images. patched says whether CRIU has unix-sockets.patch. The caller must
// close the result before the pod resumes.
func Prepare(ctx context.Context, p Pod, patched bool, queues *backlog.Reader) (*Restore, error) {
	saved, found, err := p.readRecord()
	r := &Restore{pod: p, record: saved, queues: queues}
	if len(saved.Outside) > 0 && queues.CheckRefill() != nil { // a move was refused; a failover is worth more than these connections
		r.record.Outside = nil
	}
	if err == nil {
		err = saved.Filter.loadFlows(p.NetNS)
	}
	if err == nil && saved.Loopback { // or the end that is restored first would get a reset
		var sending []endpoints
		if sending, err = p.sendingAtDump(saved.Filter.nat()); err == nil {
			err = lockLoopback(p.NetNS, sending)
		}
	}
	switch {
	case err != nil || !found:
	case patched && saved.Provide:
		if r.helper, err = startHelper(); err == nil {
			err = r.helper.step(ctx, p)
		}
	case len(saved.UnixWaiting) > 0 && !patched:
		err = errors.New("unix connections wait to be accepted; install the current drover-criu to restore them")
	}
	if err != nil {
		r.Close()
		return nil, fmt.Errorf("preparing the pod's sockets: %w", err)
	}
	return r, nil
}

// Finish completes the sockets. CRIU must have restored all containers, and resumed none.
func (r *Restore) Finish(ctx context.Context) error {
	if r.helper != nil {
		if err := r.helper.step(ctx, r.pod); err != nil {
			return err
		}
	}
	switch {
	case len(r.record.TCPWaiting)+len(r.record.Outside) > 0:
		if err := r.reconnect(); err != nil {
			return fmt.Errorf("restoring the TCP connections that wait to be accepted: %w", err)
		}
	case r.record.Loopback:
		if err := unlockLoopback(r.pod.NetNS); err != nil {
			return err
		}
	}
	return r.record.Filter.loadRules(r.pod.NetNS)
}

// Close leaves the pod's sockets to the pod alone. It is idempotent, and r may be nil.
func (r *Restore) Close() {
	if r != nil && r.helper != nil {
		r.helper.stop()
		r.helper = nil
	}
}
