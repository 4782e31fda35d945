package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/credential"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// loadContext reads the credential that --context or DROVER_CONTEXT names. Either flag, --socket too, overrides the variable.
func (c *cli) loadContext(cmd *cobra.Command) (err error) {
	name := os.Getenv("DROVER_CONTEXT")
	if cmd.Flags().Changed("context") || cmd.Flags().Changed("socket") {
		name = c.context
	}
	switch {
	case name == "" && cmd.Flags().Changed("context"): // an unset shell variable must not select this host's mesh
		return usageError{err: errors.New("--context is empty"), hint: "name a credential file"}
	case name == "", under(cmd, "version", "man", "completion", "drill ls", "drill show"):
		return nil
	case cmd.Flags().Changed("socket"):
		return usageError{err: errors.New("--context and --socket exclude each other")}
	case needsHost(cmd):
		return usageError{
			err:  fmt.Errorf("%s acts on the host where it runs, so it can't use a context", cmd.CommandPath()),
			hint: "run it on that host, without --context and DROVER_CONTEXT",
		}
	}
	if c.credential, err = credential.Load(name); err != nil {
		return api.Errorf(api.InvalidArgument, "reading the credential", "%w", err)
	}
	return nil
}

// needsHost reports whether a command works on this host's files or kernel instead of through the API.
func needsHost(cmd *cobra.Command) bool {
	inLab, _ := cmd.Flags().GetBool("lab") // false without such a flag
	return inLab || under(cmd, "agent", "bench", "doctor", "lab", "support-bundle",
		"mesh init", "mesh join", "mesh leave", "mesh recover", "mesh backup", "mesh restore", "mesh add", "mesh renew")
}

// under reports whether cmd is one of the commands, or a subcommand of one.
func under(cmd *cobra.Command, commands ...string) bool {
	return slices.ContainsFunc(commands, func(name string) bool { return strings.HasPrefix(cmd.CommandPath()+" ", "drover "+name+" ") })
}

// client returns a client of the context's servers, or else of this host's agent. The caller closes it.
func (c *cli) client() *api.Client {
	if c.credential != nil {
		return api.NewRemoteClient(c.credential.Dial)
	}
	client := api.NewClient(c.socket)
	var warn sync.Once
	client.OnLag(func(lag string) {
		warn.Do(func() {
			c.warnf("this node is %s: it may show an old state, and changes wait until that ends; see drover status", lag)
		})
	})
	client.OnSavedState(func(saved time.Time) {
		warn.Do(func() {
			c.warnf("this node can't reach the mesh, and works from the state that it saved %s ago", ui.Age(c.now(), saved))
		})
	})
	return client
}
