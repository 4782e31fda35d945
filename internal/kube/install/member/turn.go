package member

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/task"
)

const (
	// restartLease is held by the node whose runtime restarts.
	restartLease = "drover-restart"
	// turnTimeout outlasts a restart that times out, and the one that undoes it. The holder can't renew its Lease meanwhile: on k3s
	// and RKE2 the API server restarts too.
	turnTimeout = 11 * time.Minute
	turnPoll    = 2 * time.Second
)

// leases is the client for the Leases in drover's namespace.
type leases interface {
	Get(ctx context.Context, name string, o metav1.GetOptions) (*coordinationv1.Lease, error)
	Update(ctx context.Context, lease *coordinationv1.Lease, o metav1.UpdateOptions) (*coordinationv1.Lease, error)
}

// Turn lets the nodes of a cluster restart their runtimes one at a time.
type Turn struct {
	Leases leases
	Node   string
	// Waiting is told why the node waits, whenever that changes.
	Waiting func(why string)

	version string    // of the Lease, as last seen
	since   time.Time // when that was first seen; the nodes' clocks may differ
}

// Do waits for this node's turn, and calls restart. It ends the turn once the API server answers again.
func (t *Turn) Do(ctx context.Context, restart func() error) error {
	if err := t.retry(ctx, "waiting to restart containerd", t.take); err != nil {
		return err
	}
	err := restart()
	ending, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	if t.retry(ending, "waiting to let the next node restart containerd", t.end) != nil {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), attemptTimeout) // the pod is being replaced
		defer cancel()
		_ = t.end(last) // otherwise the turn expires
	}
	return err
}

func (t *Turn) retry(ctx context.Context, what string, try func(context.Context) error) error {
	for last := ""; ; {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := try(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if why := what + ": " + err.Error(); why != last && ctx.Err() == nil {
			t.Waiting(why)
			last = why
		}
		if !task.Sleep(ctx, turnPoll) {
			return errors.Join(fmt.Errorf("%s: %w", what, err), ctx.Err())
		}
	}
}

func holderOf(lease *coordinationv1.Lease) string {
	if lease.Spec.HolderIdentity == nil {
		return ""
	}
	return *lease.Spec.HolderIdentity
}

func (t *Turn) take(ctx context.Context) error {
	lease, err := t.Leases.Get(ctx, restartLease, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if lease.ResourceVersion != t.version || t.since.IsZero() {
		t.version, t.since = lease.ResourceVersion, time.Now()
	}
	if holder := holderOf(lease); holder != "" && holder != t.Node && time.Since(t.since) < turnTimeout {
		return fmt.Errorf("it is the turn of node %s", holder)
	}
	lease.Spec = coordinationv1.LeaseSpec{HolderIdentity: &t.Node, AcquireTime: new(metav1.NowMicro())}
	_, err = t.Leases.Update(ctx, lease, metav1.UpdateOptions{})
	return err
}

func (t *Turn) end(ctx context.Context) error {
	lease, err := t.Leases.Get(ctx, restartLease, metav1.GetOptions{})
	if err != nil || holderOf(lease) != t.Node {
		return err
	}
	lease.Spec = coordinationv1.LeaseSpec{}
	_, err = t.Leases.Update(ctx, lease, metav1.UpdateOptions{})
	return err
}
