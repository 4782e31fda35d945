package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent"
	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/backup"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const restoringMesh = "restoring the mesh"

// meshRestorer holds the flags of drover mesh restore.
type meshRestorer struct {
	joiningNode
	passphraseFile, keyFile, accept string
	lost                            []string
	waiting                         func(why string)
}

// meshRestoreResult is the output of drover mesh restore.
type meshRestoreResult struct {
	*backup.Plan
	Node     string `json:"node"`
	Restored bool   `json:"restored"`
	Started  bool   `json:"started"`
}

func (c *cli) meshRestore() *cobra.Command {
	var n meshRestorer
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Bring the mesh back from a backup after all servers are lost",
		Long: `Makes this empty host the only server, in place of the one that made the backup. It asks every node for its last
state and continues from the newest, so running pods are kept. It changes nothing until each node has reported or
is named with --lost. In a strict mesh, it first shows what the nodes report for you to accept.`,
		Example: `  drover mesh restore prod.age --passphrase-file /root/passphrase --lost fra,nyc`,
		Args:    argCount(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
			defer stop()
			n.waiting = func(why string) {
				if !c.structured() {
					fmt.Fprintln(c.err, "waiting: "+why)
				}
			}
			r, err := n.restore(ctx, c.machine, args[0])
			if r.Plan != nil {
				err = cmp.Or(c.print(r, func(w io.Writer) error { return r.write(w, n.howToStart()) }), err)
			}
			if _, explained := errors.AsType[*api.Error](err); err != nil && !explained {
				return api.Errorf(api.FailedPrecondition, restoringMesh, "%w", err)
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&n.passphraseFile, "passphrase-file", "", "`file` with the passphrase")
	f.StringVar(&n.keyFile, "key-file", "", "`file` with an age private key")
	f.StringSliceVar(&n.lost, "lost", nil, "`nodes` to remove; their hosts must be off")
	f.StringVar(&n.accept, "accept", "", "`digest` of the changes that you have reviewed")
	f.StringVar(&n.address, "address", "", "UDP `IP:PORT` that peers connect to (default: the outgoing IP)")
	f.StringSliceVar(&n.public, "endpoint", nil, "public IP address or DNS `name` of this host, if not those of the old one; repeatable")
	f.StringVar(&n.config, "config", unitConfig, "configuration `file` to write")
	f.BoolVar(&n.noStart, "no-start", false, "don't start the agent")
	f.BoolVar(&n.noCheck, "no-check", false, "skip the host checks")
	return cmd
}

// settings adapts the configuration in a backup to this host.
func (n *meshRestorer) settings(m machine, a *backup.Archive) (c configs.Config, err error) {
	c, towards := a.Config, externalAddress
	for _, other := range a.View.Nodes() {
		if other.Name != c.Node {
			towards = other.Addr.Addr()
		}
	}
	if len(n.public) > 0 {
		c.Endpoints = n.public
	}
	if c.Tunnelled() && n.address == "" { // its address belongs to no host
		n.address = c.Address.String()
	}
	if c.Address, err = n.peerAddress(m, towards); err != nil {
		return c, api.Errorf(api.InvalidArgument, restoringMesh, "%w", err).WithCure("set --address, such as 192.0.2.10:7400")
	}
	if n.address == "" {
		c.Address = netip.AddrPortFrom(c.Address.Addr(), a.Config.Address.Port())
	}
	c.Gossip = netip.AddrPortFrom(c.Address.Addr(), c.Gossip.Port())
	if listen := c.Metrics.Listen; listen.Addr() == a.Config.Address.Addr() {
		c.Metrics.Listen = netip.AddrPortFrom(c.Address.Addr(), listen.Port())
	}
	n.config, err = filepath.Abs(n.config)
	c.Role, c.Servers, c.Identity = configs.Server, []string{c.Node}, filepath.Join(filepath.Dir(n.config), "identity")
	return c, err
}

func (n *meshRestorer) restore(ctx context.Context, m machine, file string) (r meshRestoreResult, err error) {
	keys, err := backup.Identities(n.passphraseFile, n.keyFile)
	if err != nil {
		return r, api.Errorf(api.InvalidArgument, restoringMesh, "%w", err)
	}
	a, err := backup.Load(file, keys...)
	if err != nil {
		return r, api.Errorf(api.InvalidArgument, restoringMesh, "%w", err)
	}
	config, err := n.settings(m, a)
	if err != nil {
		return r, err
	}
	if err := nodeFilesOf(n.config, config).checkUnused(restoringMesh); err != nil {
		return r, err
	}
	if err := n.checkHost(ctx, m, restoringMesh, config); err != nil {
		return r, err
	}
	r.Node = config.Node
	if r.Plan, err = n.install(ctx, a, config); err != nil {
		return r, err
	}
	r.Restored = true
	r.Started, _, err = n.start(ctx, m, restoringMesh, config)
	return r, err
}

// install asks the nodes, and writes this host's files unless the plan awaits a review.
func (n *meshRestorer) install(ctx context.Context, a *backup.Archive, config configs.Config) (*backup.Plan, error) {
	files := nodeFilesOf(n.config, config)
	done, err := files.begin(restoringMesh)
	if err != nil {
		return nil, err
	}
	defer done()
	defer files.discard()
	key, err := files.key()
	if err != nil {
		return nil, err
	}
	restore := backup.Restore{Archive: a, Key: key, Addr: config.Address.Addr(), Lost: n.lost, Now: time.Now()}
	restore.Through = func(identity *transport.Identity, v state.View, survey func() error) error {
		n.waiting(fmt.Sprintf("nodes behind NAT need up to %v to find this host", agent.TunnelWait))
		return agent.WithTunnels(ctx, config, identity, v, len(podsIn(config.StateDir)) > 0, survey)
	}
	plan, err := restore.Plan(ctx, files.draft)
	if err != nil {
		return nil, err
	}
	if plan.Accept != "" && plan.Accept != n.accept {
		return plan, api.Errorf(api.FailedPrecondition, restoringMesh, "nothing was changed: the reports of the nodes need your review").
			WithCure("if they are right, add --accept " + plan.Accept + "; if not, switch those nodes off and name them with --lost; -o json shows whole records")
	}
	config.Join = plan.Contacts()
	_, text, err := n.complete(restoringMesh, config)
	if err != nil {
		return nil, err
	}
	err = files.commit(text, func(dir string) error {
		if err := restore.Install(plan, dir, files.quorumDir(), config.Log.Logger(os.Stderr)); err != nil {
			return err
		}
		id, err := transport.LoadIdentity(dir)
		if err != nil {
			return err
		}
		return takeVolumesBack(config.StateDir, id, plan.State())
	})
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(files.quorumDir()))
	}
	return plan, nil
}

func (r meshRestoreResult) write(w io.Writer, howToStart string) error {
	lines := []string{
		"Backup of:     " + r.Created.Format("2006-01-02 15:04:05 UTC"),
		"Newest state:  " + cmp.Or(strings.Join(r.From, ", "), "the backup"),
		"Other nodes:   " + cmp.Or(strings.Join(r.Others, ", "), "none"),
		fmt.Sprintf("Changes since the backup: %d", len(r.Changes)),
	}
	for _, change := range r.Changes {
		lines = append(lines, "  "+strings.ReplaceAll(change.Record+": "+change.Summary, "\n", `\n`)) // a node has written it
	}
	for _, note := range r.Notes {
		lines = append(lines, "Note: "+note)
	}
	if r.Restored {
		lines = append(lines, "This host is now "+r.Node+", the only server. Add others with drover mesh token create --server")
	}
	if r.Restored && !r.Started {
		lines = append(lines, "Start the agent: "+howToStart)
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}
