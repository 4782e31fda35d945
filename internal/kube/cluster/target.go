package cluster

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/internal/kube"
)

// Check implements [kube.Target].
func (c *cluster) Check(ctx context.Context, m kube.Move) (kube.Findings, error) {
	f, err := c.admit(ctx, m)
	if err != nil || len(f.Refusals) > 0 {
		return f, err
	}
	pod, node, err := c.clone(ctx, m, &f)
	if err != nil {
		return f, err
	}
	if pod, err = c.checkAdmission(ctx, m, pod, &f); err != nil {
		return f, err
	}
	checkNode(pod, node, m.NodeSelector, &f)
	if err := errors.Join(c.checkNeighbors(ctx, m, pod, node, &f), c.checkReferences(ctx, pod, &f)); err != nil {
		return f, err
	}
	if m.CrossesClusters() { // otherwise Plan has checked these
		if err := c.checkNetworkPolicies(ctx, m, pod, &f); err != nil {
			return f, err
		}
		if m.Workload != nil {
			if err := c.checkPolicy(ctx, &f); err != nil {
				return f, err
			}
		}
	}
	for _, part := range c.parts {
		found, err := part.Check(ctx, m)
		if f.Add(found); err != nil {
			return f, err
		}
	}
	return f, nil
}

// Prepare implements [kube.Target].
func (c *cluster) Prepare(ctx context.Context, m kube.Move) error {
	if err := c.mayArrive(ctx, m); err != nil || !m.Replaces() {
		return err
	}
	if err := c.markLeaving(ctx, m); err != nil {
		return err
	}
	pod, node, err := c.clone(ctx, m, &kube.Findings{})
	if err == nil {
		c.startPull(ctx, m, pod, node)
	}
	return err
}

// Create implements [kube.Target].
func (c *cluster) Create(ctx context.Context, m kube.Move) error {
	if err := c.mayArrive(ctx, m); err != nil {
		return err
	}
	existing, err := c.targetPod(ctx, m)
	if err == nil && existing == nil {
		err = c.createClone(ctx, m)
	}
	if err != nil {
		return err
	}
	return c.awaitStart(ctx, m)
}

func (c *cluster) createClone(ctx context.Context, m kube.Move) error {
	var f kube.Findings
	pod, _, err := c.clone(ctx, m, &f)
	if err != nil {
		return err
	}
	if m.Replaces() {
		if err := c.finishPull(ctx, m); err != nil {
			return err
		}
		// Pre-copy can be long. A pod that admission rejects by now could not be created again on the source either.
		if _, err := c.checkAdmission(ctx, m, pod, &f); err != nil {
			return err
		}
	}
	if err := firstRefusal(f); err != nil {
		return err
	}
	for _, part := range c.parts {
		if err := part.Create(ctx, m, pod); err != nil {
			return err
		}
	}
	if m.Replaces() {
		if err := c.freeName(ctx, m); err != nil {
			return fmt.Errorf("replacing pod %s: %w", m.Pod.Name, err)
		}
	}
	return c.createPod(ctx, m, pod)
}

// Discard implements [kube.Target].
func (c *cluster) Discard(ctx context.Context, m kube.Move) error {
	if validate(m, c.self) != nil {
		return nil // Prepare and Create have refused it too
	}
	if err := c.removeClone(ctx, m); err != nil {
		return err
	}
	if m.Replaces() {
		// Once the source has created its Pod again, only the source knows when the name can be freed.
		recreated, err := c.findPod(ctx, m, m.Pod.Name, func(p *corev1.Pod) bool { return p.UID != m.Pod.UID && p.Spec.NodeName == m.Source.Node })
		if recreated == nil && err == nil {
			_, err = c.keepName(ctx, m)
		}
		if err := errors.Join(err, c.removePuller(ctx, m)); err != nil {
			return err
		}
	}
	return c.eachPart(ctx, m, kube.Part.Discard)
}

// removeClone deletes the clone at once. It has only placeholders, and its name may be needed again.
func (c *cluster) removeClone(ctx context.Context, m kube.Move) error {
	pod, err := c.targetPod(ctx, m)
	if pod == nil {
		return err
	}
	return c.deletePod(ctx, pod, 0)
}

// Activate implements [kube.Target]. The parts come first: a StatefulSet that misses a pod creates its missing claims.
func (c *cluster) Activate(ctx context.Context, m kube.Move) error {
	if err := validate(m, c.self); err != nil {
		return fmt.Errorf("the source sent an invalid move: %w", err)
	}
	if err := c.eachPart(ctx, m, kube.Part.Activate); err != nil {
		return err
	}
	switch {
	case m.Replaces():
		return c.unreserve(ctx, m)
	case m.Workload == nil:
		return nil
	case m.CrossesClusters():
		return c.join(ctx, m)
	default:
		return c.swap(ctx, m)
	}
}
