package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

const waitInterval = 500 * time.Millisecond

type waitFlags struct {
	enabled bool
	timeout time.Duration
	forever bool      // there is no timeout
	out     io.Writer // for the steps; nil means stderr
}

func (f *waitFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.enabled, "wait", false, "wait until pods and workloads are ready, and Jobs have finished")
	cmd.Flags().DurationVar(&f.timeout, "timeout", 5*time.Minute, "how long --wait waits")
}

// rollout is how far an object is from ready.
type rollout struct {
	text         string
	done, failed bool
}

// waitFor waits until the objects that have pods are ready, and reports each step.
func (c *cli) waitFor(ctx context.Context, client *api.Client, flags waitFlags, refs []*droverv1.ObjectRef) error {
	if !flags.enabled {
		return nil
	}
	refs = slices.DeleteFunc(refs, func(ref *droverv1.ObjectRef) bool {
		return ref.GetKind() != resource.Pod && !resource.MakesPods(ref.GetKind()) || ref.GetKind() == "CronJob"
	})
	timeout, shown := time.After(flags.timeout), map[string]string{}
	if flags.forever {
		timeout = nil
	}
	for {
		all, err := rollouts(ctx, client, refs)
		if err != nil {
			return err
		}
		var pending []api.Violation
		for _, ref := range refs {
			name := objectName(ref)
			r := cmp.Or(all[name], rollout{text: "deleted", done: true}) // a finished Job may delete itself
			if r.failed {
				return api.Errorf(api.Internal, "waiting for "+name, "%s", r.text).WithCure("see drover pod ls and drover pod logs")
			}
			if shown[name] != r.text && !c.structured() {
				fmt.Fprintf(cmp.Or(flags.out, c.err), "%s: %s\n", name, ui.Printable(r.text, ' '))
			}
			shown[name] = r.text
			if !r.done {
				pending = append(pending, api.Violation{Field: name, Why: r.text})
			}
		}
		if len(pending) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout:
			return &api.Error{
				Code: api.Internal, Why: fmt.Sprintf("not ready after %s", flags.timeout), Violations: pending,
				Cure: "the change is stored, and the mesh keeps trying; see drover pod ls",
			}
		case <-time.After(waitInterval):
		}
	}
}

// rollouts returns the progress of every object whose kind is among refs, by [objectName].
func rollouts(ctx context.Context, client *api.Client, refs []*droverv1.ObjectRef) (map[string]rollout, error) {
	all, listed := map[string]rollout{}, map[string]bool{}
	for _, ref := range refs {
		kind := ref.GetKind()
		if listed[kind] {
			continue
		}
		listed[kind] = true
		resp, err := client.ListObjects(ctx, &droverv1.ListObjectsRequest{Filter: &droverv1.ObjectRef{Kind: kind}})
		if err != nil {
			return nil, err
		}
		pods := map[string]api.Pod{}
		if kind == "Pod" { // after the objects, so that a pod which is being replaced does not count as ready
			list, err := client.ListPods(ctx, false)
			if err != nil {
				return nil, err
			}
			for _, p := range list {
				pods[p.Name] = p
			}
		}
		for _, o := range resp.GetObjects() {
			all[objectName(o.GetObject())] = rolloutOf(o, pods[state.QualifiedName(o.GetObject().GetNamespace(), o.GetObject().GetName())])
		}
	}
	return all, nil
}

// rolloutOf describes an object. p is its pod, if its kind is Pod.
func rolloutOf(o *droverv1.StoredObject, p api.Pod) rollout {
	s, kind := o.GetStatus(), o.GetObject().GetKind()
	phase, reason := s.GetPhase(), s.GetReason()
	if phase == "Placed" {
		phase, reason = p.Status, p.Reason
		if p.Ready() && s.GetReady() == s.GetDesired() { // the counts agree once Services use the pod
			phase = "Ready"
		} else if phase == string(api.PodRunning) {
			phase += ", " + readyCount(p) + " ready"
		}
	}
	r := rollout{text: phase, done: phase == "Ready" || phase == "Succeeded", failed: phase == "Failed"}
	switch {
	case phase != "Progressing" || s.GetDesired() == 0:
	case kind == "Job":
		r.text = fmt.Sprintf("%d/%d succeeded", s.GetSucceeded(), s.GetDesired())
	default:
		r.text = fmt.Sprintf("%d/%d ready, %d up to date", s.GetReady(), s.GetDesired(), s.GetUpdated())
	}
	if reason != "" && !r.done {
		r.text += ": " + reason
	}
	return r
}
