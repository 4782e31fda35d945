package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state/quorum"
)

// recovery is the output of drover mesh recover: a server's state, and whether the mesh was recovered from it.
type recovery struct {
	Node      string     `json:"node"`
	Recovered bool       `json:"recovered"`
	Term      uint64     `json:"term"`  // term of the newest log entry
	Entry     uint64     `json:"entry"` // index of the newest log entry
	Written   *time.Time `json:"written,omitempty"`
	Servers   []string   `json:"servers"` // the voters
	Nodes     []string   `json:"nodes"`
	Pods      []string   `json:"pods"`
	Earlier   uint64     `json:"earlier_recoveries"`

	ago time.Duration
}

func (c *cli) meshRecover() *cobra.Command {
	var config string
	var yes bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Rebuild the mesh from this server after the quorum is lost for good",
		Long: `Makes this server the only server of the mesh. Use it when a majority of the servers is permanently lost. Without
--yes, it shows this server's copy of the state and changes nothing.

Run it on one surviving server, with its agent stopped. Choose the server with the newest log entry: the highest
term, then the highest index. All entries in its log are applied, including uncommitted ones. Changes that the lost
servers committed without it are lost. Pods keep running.

Never run it while a majority of the servers can still be restarted. If lost servers do come back, they must be
able to reach the recovered mesh. They then discard their state and rejoin.`,
		Example: `  systemctl stop drover-agent
  drover mesh recover                        # only shows the state
  drover mesh recover --yes
  systemctl start drover-agent
  drover node rm ams                         # for each lost server; then add new servers`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			r, err := c.recoverMesh(cmd.Context(), config, yes)
			if err != nil {
				return err
			}
			if err := c.print(r, r.write); err != nil || yes {
				return err
			}
			return api.Errorf(api.FailedPrecondition, recovering, "nothing was changed: --yes is missing").
				WithCure("if no majority of " + strings.Join(r.Servers, ", ") + " can be restarted, and no surviving server has a newer entry, run drover mesh recover --yes")
		},
	}
	cmd.Flags().StringVar(&config, "config", unitConfig, "agent configuration `file`")
	cmd.Flags().BoolVar(&yes, "yes", false, "recover; without this flag nothing is changed")
	return cmd
}

const recovering = "recovering the mesh"

func (c *cli) recoverMesh(ctx context.Context, file string, yes bool) (recovery, error) {
	file, err := filepath.Abs(file)
	if err != nil {
		return recovery{}, api.Errorf(api.FailedPrecondition, recovering, "%w", err)
	}
	settings, err := configs.Load(file)
	if err != nil {
		return recovery{}, err
	}
	if agentRunning(ctx, settings.Socket) {
		return recovery{}, api.Errorf(api.FailedPrecondition, recovering, "the agent on this host is running").
			WithCure("check with drover status that a majority of the servers is lost, then run systemctl stop drover-agent")
	}
	dir, log := nodeFilesOf(file, settings).quorumDir(), settings.Log.Logger(os.Stderr)
	remnant, err := quorum.Inspect(dir, log)
	if err == nil && yes {
		_, err = quorum.Recover(dir, settings.Node, log)
	}
	switch {
	case errors.Is(err, quorum.ErrNoLog):
		return recovery{}, api.Errorf(api.NotFound, recovering, "%w", err).WithCure("run it on a server; drover node ls on any node lists the servers")
	case err != nil:
		return recovery{}, api.Errorf(api.FailedPrecondition, recovering, "%w", err).WithCure("fix that, or recover the mesh from another surviving server")
	}
	return c.recoveryOf(settings.Node, remnant, yes), nil
}

// recoveryOf describes a server's state.
func (c *cli) recoveryOf(node string, r quorum.Remnant, done bool) recovery {
	out := recovery{
		Node: node, Recovered: done, Term: r.LastTerm, Entry: r.Entry, Servers: r.Servers,
		Nodes: []string{}, Pods: []string{}, Earlier: r.Era, ago: c.now().Sub(r.Newest),
	}
	if !r.Newest.IsZero() {
		written := r.Newest.UTC()
		out.Written = &written
	}
	if done {
		out.Servers = []string{node}
	}
	for _, n := range r.View.Nodes() {
		out.Nodes = append(out.Nodes, n.Name)
	}
	for _, p := range r.View.Pods() {
		out.Pods = append(out.Pods, p.Name)
	}
	return out
}

func (r recovery) write(w io.Writer) error {
	written := "before the last snapshot"
	if r.Written != nil {
		written = fmt.Sprintf("%s (%v ago)", r.Written.Format("2006-01-02 15:04:05 UTC"), r.ago.Round(time.Second))
	}
	if !r.Recovered {
		fmt.Fprintf(w, "State of the mesh on %s:\n", r.Node)
	} else {
		fmt.Fprintf(w, "%s is now the only server of the mesh. Recovered state:\n", r.Node)
	}
	fmt.Fprintf(w, "  newest entry:  term %d, index %d\n", r.Term, r.Entry)
	fmt.Fprintf(w, "  written:       %s; later changes, committed without %s, are lost\n", written, r.Node)
	fmt.Fprintf(w, "  servers:       %s\n", strings.Join(r.Servers, ", "))
	fmt.Fprintf(w, "  nodes:         %s\n", strings.Join(r.Nodes, ", "))
	_, err := fmt.Fprintf(w, "  pods:          %s\n", strings.Join(r.Pods, ", "))
	if err == nil && r.Recovered {
		_, err = fmt.Fprintln(w, "Start the agent: systemctl start drover-agent. Then remove the lost servers and add new ones:\ndrover node rm NODE, drover mesh token create --server")
	}
	return err
}
