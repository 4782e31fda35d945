package main

import (
	"context"
	"fmt"
	"io"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

const (
	// reconnectWithin is how long the API server may be unreachable, and reconnectEvery is the pause between two watches.
	reconnectWithin = 2 * time.Minute
	reconnectEvery  = 500 * time.Millisecond
	// silenceHint is how long a Migration may have no status before the user is told what that means.
	silenceHint = 10 * time.Second
)

// follower watches one Migration and shows its progress.
type follower struct {
	cluster  client.WithWatch
	progress *progress
	err      io.Writer
	last     *v1alpha1.Migration // the latest version that was seen
}

func (c *cli) follower(cluster client.WithWatch, m *v1alpha1.Migration) *follower {
	screen := ui.Screen{Out: c.out, Width: c.width}
	if ui.Structured(c.output) {
		screen = ui.Screen{Out: io.Discard}
	}
	return &follower{cluster: cluster, progress: newProgress(screen), err: c.err, last: m}
}

// follow returns when the Migration has finished. It survives a restart of the API server.
func (f *follower) follow(ctx context.Context) error {
	defer f.progress.Clear()
	f.progress.show(f.last)
	for reached := time.Now(); !f.last.Status.Phase.Finished(); {
		err := f.watch(ctx)
		switch {
		case f.last.Status.Phase.Finished():
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			reached = time.Now()
		case !unreachable(err) || time.Since(reached) > reconnectWithin:
			return requestError("following Migration "+f.last.Name+", which goes on", err)
		}
		select {
		case <-time.After(reconnectEvery):
		case <-ctx.Done():
		}
	}
	return nil
}

// watch follows the Migration until it finishes or the connection ends. It starts at the last version that was seen, so it gets
// the final status even of a Migration that is gone by now.
func (f *follower) watch(ctx context.Context) error {
	w, err := f.cluster.Watch(ctx, &v1alpha1.MigrationList{}, client.InNamespace(f.last.Namespace),
		client.MatchingFields{"metadata.name": f.last.Name}, &client.ListOptions{Raw: &metav1.ListOptions{ResourceVersion: f.last.ResourceVersion}})
	if err != nil {
		return err
	}
	defer w.Stop()
	silence := time.After(silenceHint)
	for !f.last.Status.Phase.Finished() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-silence:
			if f.last.Status.Phase == "" {
				fmt.Fprintln(f.err, "drover: no agent has answered yet; kubectl drover doctor checks them")
			}
		case event, open := <-w.ResultChan():
			m, ok := event.Object.(*v1alpha1.Migration)
			if !open {
				return nil
			} else if !ok { // the version has expired
				return f.refresh(ctx)
			}
			f.update(m, event.Type == watch.Deleted)
		}
	}
	return nil
}

// refresh replaces the last version by the current one.
func (f *follower) refresh(ctx context.Context) error {
	var list v1alpha1.MigrationList
	if err := f.cluster.List(ctx, &list, client.InNamespace(f.last.Namespace), client.MatchingFields{"metadata.name": f.last.Name}); err != nil {
		return err
	}
	if len(list.Items) == 0 || list.Items[0].UID != f.last.UID {
		f.vanish()
		return nil
	}
	list.Items[0].ResourceVersion = list.ResourceVersion // the object's own may be too old to watch from
	f.update(&list.Items[0], false)
	return nil
}

func (f *follower) update(m *v1alpha1.Migration, deleted bool) {
	f.last = m
	f.progress.show(m)
	switch s := &m.Status; {
	case !deleted || s.Phase.Finished():
	case s.Phase == "": // an agent sets the finalizer and a phase before it starts
		s.Phase, s.Reason, s.Message = v1alpha1.Cancelled, v1alpha1.ReasonCancelled, "it was cancelled before anything had changed"
	default:
		f.vanish()
	}
}

// vanish ends a Migration that was removed without a result.
func (f *follower) vanish() {
	s := &f.last.Status
	s.Phase, s.Reason, s.Message = v1alpha1.Failed, v1alpha1.ReasonError, "the Migration was removed before it had a result"
	s.Fix = "kubectl get pods -o wide shows where the pods run"
}

// cancel deletes the Migration and waits for its result. The finalizer keeps the object until it has one.
func (f *follower) cancel(ctx context.Context) error {
	if err := f.cluster.Delete(ctx, f.last.DeepCopy(), client.Preconditions{UID: &f.last.UID}); client.IgnoreNotFound(err) != nil {
		return requestError("cancelling Migration "+f.last.Name+", which goes on", err)
	}
	return f.follow(ctx)
}
