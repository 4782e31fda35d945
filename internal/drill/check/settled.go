package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/task"
)

// Settled checks that the mesh recovers in time, as [AwaitSettled] defines it, and that the pod has kept its state.
func Settled(t Target) Check { return settled{t} }

type settled struct{ target Target }

func (settled) Name() string { return "settled" }

func (c settled) Start(ctx context.Context, _ func(error)) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c.target.StateLoss = false // the pod must run at the start
	_, err := AwaitSettled(ctx, c.target)
	return err
}

func (c settled) Finish(ctx context.Context) report.Check {
	started := time.Now()
	pod, err := AwaitSettled(ctx, c.target)
	if err != nil {
		return Verdict(c.Name(), "", fmt.Errorf("not settled after %s: %w", report.Duration(time.Since(started)), err))
	}
	detail := fmt.Sprintf("%s is %s on %s", pod.Name, pod.Phase, pod.Node)
	if loss := ReportedLoss(c.target.Pod, pod); loss != "" {
		detail += "; " + loss
		if !c.target.StateLoss {
			err = fmt.Errorf("%s. If that is expected, add state-loss to the scenario's allow list", detail)
		}
	}
	return Verdict(c.Name(), detail, err)
}

// AwaitSettled waits until the mesh has a leader, the drill's nodes are alive, no move of the pod is open, and the agents
// agree on the node where the pod runs and is ready. With t.StateLoss the pod may instead have ended for a stated reason.
func AwaitSettled(ctx context.Context, t Target) (pod api.Pod, err error) {
	err = task.Poll(ctx, pollInterval, func(ctx context.Context) error {
		views := make([]api.Pod, len(t.Nodes))
		err := t.eachNode(ctx, func(ctx context.Context, i int) (err error) {
			views[i], err = viewOf(ctx, t, t.Nodes[i])
			return err
		})
		if err != nil {
			return err
		}
		pod = views[0]
		for i, view := range views {
			if view.Node != pod.Node || view.Epoch != pod.Epoch {
				return fmt.Errorf("%s sees the pod on %s in epoch %d, but %s sees it on %s in epoch %d",
					t.Nodes[0], pod.Node, pod.Epoch, t.Nodes[i], view.Node, view.Epoch)
			}
			if err := podSettled(t, view); err != nil {
				return err
			}
		}
		return nil
	})
	return pod, err
}

// viewOf returns the pod as the agent for a node sees it, provided that this agent sees a healthy mesh.
func viewOf(ctx context.Context, t Target, node string) (api.Pod, error) {
	agent := t.Agent(node)
	status, err := agent.GetStatus(ctx)
	if err != nil {
		return api.Pod{}, err
	}
	if status.Leader == "" {
		return api.Pod{}, errors.New("the mesh has no leader")
	}
	nodes, err := agent.ListNodes(ctx)
	if err != nil {
		return api.Pod{}, err
	}
	for _, n := range nodes {
		switch {
		case !slices.Contains(t.Nodes, n.Name):
		case n.State != api.NodeAlive:
			return api.Pod{}, fmt.Errorf("node %s is %s", n.Name, n.State)
		case n.Unreachable != "":
			return api.Pod{}, fmt.Errorf("node %s is unreachable: %s", n.Name, n.Unreachable)
		}
	}
	return agent.GetPod(ctx, t.Pod.Name)
}

func podSettled(t Target, pod api.Pod) error {
	switch {
	case pod.UID != t.Pod.UID:
		return fmt.Errorf("pod %s was replaced by another of the same name", pod.Name)
	case pod.Migration != "":
		return fmt.Errorf("move %s is still open", pod.Migration)
	case t.StateLoss && hasEnded(pod):
		return nil
	case pod.Phase != api.PodRunning && pod.Phase != api.PodSleeping:
		return fmt.Errorf("the pod is %s on %s (%s)", pod.Phase, pod.Node, cmp.Or(pod.Reason, "no reason given"))
	}
	for _, name := range pod.UnreadyContainers() {
		if !completed(t.Pod, name) {
			return fmt.Errorf("container %s is not ready", name)
		}
	}
	return nil
}

// completed reports whether a container has exited for good.
func completed(pod api.Pod, container string) bool {
	return slices.ContainsFunc(pod.Containers, func(c api.Container) bool {
		return c.Name == container && c.State == "Exited" && c.NextRestart.IsZero()
	})
}

func hasEnded(pod api.Pod) bool {
	return (pod.Phase == api.PodFailed || pod.Phase == api.PodStopped) && pod.Reason != ""
}

// ReportedLoss returns what the mesh says that the pod has lost between two looks, or "".
func ReportedLoss(before, after api.Pod) string {
	if hasEnded(after) {
		return after.Reason
	}
	if o := after.Origin; o != nil && o.Epoch > before.Epoch && o.Lost != "" {
		if o.Kind == "standby" && before.Standby != nil && before.Standby.CommitsOutput {
			return "" // no client can tell
		}
		return "it lost " + o.Lost
	}
	for _, c := range after.Containers {
		if slices.ContainsFunc(before.Containers, func(old api.Container) bool { return old.Name == c.Name && old.Restarts < c.Restarts }) {
			return "container " + c.Name + " restarted"
		}
	}
	return ""
}
