package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent"
	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/configs"
)

const (
	// haltAnswerTimeout is how long an agent may be silent before a halt goes ahead without it.
	haltAnswerTimeout = 2 * time.Second
	// haltTimeout covers the agent's healing, and its wait for the other nodes.
	haltTimeout = 30 * time.Second
)

// haltResult is what drill halt prints.
type haltResult struct {
	Drill       string   `json:"drill"`       // the last drill, if it was halted
	Healed      []string `json:"healed"`      // the nodes that have no faults now
	Unreachable []string `json:"unreachable"` // the nodes that did not confirm
}

func (c *cli) drillHalt() *cobra.Command {
	return &cobra.Command{
		Use:   "halt",
		Short: "End the running drill, and heal its faults on all nodes",
		Long: `Ends the running drill and heals its faults. It works on any node, without a quorum, through the drill's partitions,
and while agents are killed or paused.

The exit code is 4 if a node did not confirm. Its faults end at their deadlines at the latest.`,
		Example: "  drover drill halt",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			resp, err := c.haltDrill(ctx, client)
			if err != nil {
				return err
			}
			result := summarizeHalt(resp)
			if err := c.print(result, result.write); err != nil || len(result.Unreachable) == 0 {
				return err
			}
			return api.Errorf(api.Unavailable, "halting the drill", "%s did not confirm", strings.Join(result.Unreachable, ", ")).
				WithCure("any faults there end at their deadlines at the latest; to be sure now, run drover drill halt there")
		}),
	}
}

func summarizeHalt(resp *droverv1.HaltDrillResponse) haltResult {
	result := haltResult{Healed: []string{}, Unreachable: append([]string{}, resp.GetUnreachable()...)}
	for _, n := range resp.GetNodes() {
		result.Healed = append(result.Healed, n.GetNode())
		if n.GetHalted() && result.Drill == "" {
			result.Drill = n.GetDrill().GetName()
		}
	}
	slices.Sort(result.Healed)
	return result
}

func (r haltResult) write(w io.Writer) error {
	first := "No drill is running."
	if r.Drill != "" {
		first = "The drill " + r.Drill + " is halted."
	}
	_, err := fmt.Fprintf(w, "%s No faults remain on %s.\n", first, strings.Join(r.Healed, ", "))
	return err
}

// haltDrill ends any drill on all nodes, also if the agent at the socket is dead or paused.
func (c *cli) haltDrill(ctx context.Context, client *api.Client) (*droverv1.HaltDrillResponse, error) {
	if c.credential != nil { // the open connection also works if the drill has cost the quorum
		ctx, cancel := context.WithTimeout(ctx, haltTimeout)
		defer cancel()
		return client.HaltDrill(ctx, new(droverv1.HaltDrillRequest))
	}
	client = api.NewClient(c.socket)
	defer client.Close()
	resp, agentErr := haltThroughAgent(ctx, client)
	if agentErr == nil || api.AsError(agentErr).Code != api.Unavailable {
		return resp, agentErr
	}
	healing, cancel := context.WithTimeout(ctx, haltTimeout)
	defer cancel()
	unconfirmed, err := agent.HaltDrill(healing, runDirOf(c.socket))
	if resp, err := haltThroughAgent(ctx, client); err == nil { // a paused agent runs again now
		return resp, nil
	}
	switch {
	case err != nil:
		return nil, api.Errorf(api.Unavailable, "halting the drill without the agent", "%w", err).WithCure("run drover drill halt as root on any node")
	case unconfirmed == nil:
		return nil, agentErr
	}
	return unconfirmed, nil
}

func haltThroughAgent(ctx context.Context, client *api.Client) (*droverv1.HaltDrillResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, haltTimeout)
	defer cancel()
	asking, cancel := context.WithTimeout(ctx, haltAnswerTimeout)
	defer cancel()
	if _, err := client.GetDrill(asking, new(droverv1.GetDrillRequest)); err != nil && api.AsError(err).Code == api.Unavailable {
		return nil, err
	}
	return client.HaltDrill(ctx, new(droverv1.HaltDrillRequest))
}

// runDirOf returns the run directory of the agent that listens on a socket.
func runDirOf(socket string) string {
	if settings, err := configs.Load("/etc/drover/agent.yaml"); err == nil && settings.Socket == socket {
		return settings.RunDir
	}
	return filepath.Dir(socket)
}
