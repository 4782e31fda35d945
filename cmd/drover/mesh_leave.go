package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/tunnel"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/backup"
)

// leaveResult is the output of drover mesh leave.
type leaveResult struct {
	Node    string   `json:"node"` // "" if the configuration could not be read
	Removed []string `json:"removed"`
	Pods    []string `json:"pods"` // UIDs of the pods that still have files on the host
	// Kept is the directory that now has the host's volumes and copies, or "" if it had none.
	Kept string `json:"kept,omitempty"`
}

func (c *cli) meshLeave() *cobra.Command {
	var config string
	var force bool
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Remove this host's configuration, identity and Raft log",
		Long: `Removes this host's configuration, its identity and its copy of the Raft log. Images are kept.
So are volumes and copies that are still here: they go to a directory that no later mesh uses.

Stop the agent first. Also run "drover node rm" on another node, or the mesh will keep waiting for this host.`,
		Example: `  drover node drain fra                      # move its pods away
  systemctl disable --now drover-agent       # on this host
  drover node rm fra                         # on another node
  drover mesh leave                          # on this host`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			result, err := leave(cmd.Context(), config, c.socket, force)
			if err != nil {
				return err
			}
			return c.print(result, result.write)
		},
	}
	cmd.Flags().StringVar(&config, "config", unitConfig, "agent configuration `file`")
	cmd.Flags().BoolVar(&force, "force", false, "leave even if pods remain on this host, unmanaged")
	return cmd
}

// leave removes the node's files. socket is where to look for a running agent if the configuration can't be read.
func leave(ctx context.Context, file, socket string, force bool) (leaveResult, error) {
	const what = "leaving the mesh"
	file, err := filepath.Abs(file)
	if err != nil {
		return leaveResult{}, api.Errorf(api.FailedPrecondition, what, "%w", err)
	}
	c := configs.Default()
	c.Identity, c.Socket = filepath.Join(filepath.Dir(file), "identity"), socket
	loaded, err := configs.Load(file)
	switch {
	case err == nil:
		c = loaded
	case !errors.Is(err, fs.ErrNotExist) && !force:
		return leaveResult{}, api.Errorf(api.FailedPrecondition, what, "cannot read the configuration: %w", err).
			WithCure("fix the file, or pass --force to use the default directories")
	}
	if agentRunning(ctx, c.Socket) {
		return leaveResult{}, api.Errorf(api.FailedPrecondition, what, "the agent on this host is running").
			WithCure("stop it: systemctl disable --now drover-agent\nthen on another node: drover node rm " + c.Node)
	}
	result := leaveResult{Node: c.Node, Removed: []string{}, Pods: podsIn(c.StateDir)}
	if len(result.Pods) > 0 && !force {
		return leaveResult{}, api.Errorf(api.FailedPrecondition, what, "this host still has pods: %s", strings.Join(result.Pods, ", ")).
			WithCure("start the agent again and move them away: drover node drain " + c.Node + "\nor pass --force to leave them unmanaged")
	}
	if _, err := os.Lstat(c.Identity); err == nil {
		if result.Kept, err = setVolumesAside(c.StateDir, c.Identity); err != nil {
			return leaveResult{}, meshError(what, err)
		}
	}
	tunnelPeers := filepath.Join(c.StateDir, "tunnels", "peers.json")
	if _, err := os.Lstat(tunnelPeers); err == nil && len(result.Pods) == 0 { // they would go on calling the old mesh
		if err := tunnel.StopTraversal(ctx, c.RunDir); err != nil {
			return leaveResult{}, meshError(what, err)
		}
	}
	drafts, _ := filepath.Glob(filepath.Join(filepath.Dir(file), ".joining-*")) // the pattern is valid
	for _, path := range append(drafts, file, c.Identity, nodeFilesOf(file, c).quorumDir(), filepath.Join(c.StateDir, "moves"),
		filepath.Join(c.StateDir, "peers.json"), filepath.Join(c.StateDir, "keyservers.json"), filepath.Join(c.StateDir, "revoked.json"),
		filepath.Join(c.StateDir, backup.LastStateFile), filepath.Join(c.StateDir, "offline"), tunnelPeers) {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := os.RemoveAll(path); err != nil {
			return leaveResult{}, meshError(what, err)
		}
		result.Removed = append(result.Removed, path)
	}
	if len(result.Removed) == 0 {
		return leaveResult{}, api.Errorf(api.NotFound, what, "this host is not a node: neither %s nor %s exists", file, c.Identity)
	}
	return result, nil
}

// agentRunning reports whether an agent listens on the socket.
func agentRunning(ctx context.Context, socket string) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	client := api.NewClient(socket)
	defer client.Close()
	_, err := client.GetStatus(ctx)
	return err == nil || api.AsError(err).Code != api.Unavailable
}

// podsIn returns the UIDs of the pods that have files in the state directory.
func podsIn(stateDir string) []string {
	uids := []string{}
	entries, _ := os.ReadDir(filepath.Join(stateDir, "runtime", "pods")) // missing if the host never ran a pod
	for _, e := range entries {
		uids = append(uids, e.Name())
	}
	return uids
}

func (l leaveResult) write(w io.Writer) error {
	fmt.Fprintln(w, "This host has left the mesh. Removed:")
	for _, path := range l.Removed {
		fmt.Fprintln(w, "  "+path)
	}
	if l.Kept != "" {
		fmt.Fprintf(w, "Its volumes and copies are now in %s. drover agent reset deletes them.\n", l.Kept)
	}
	_, err := fmt.Fprintln(w, "If the mesh still lists it, run on another node: drover node rm "+l.Node)
	return err
}
