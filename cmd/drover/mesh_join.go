package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/endpoint"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// joinResult is the output of drover mesh join.
type joinResult struct {
	Mesh       string    `json:"mesh"`
	Node       string    `json:"node"`
	Site       string    `json:"site"`
	Address    string    `json:"address"`
	Tunnelled  bool      `json:"tunnelled"` // Address exists only inside the tunnels
	Endpoints  []string  `json:"endpoints,omitempty"`
	Server     bool      `json:"server"`
	AdmittedBy string    `json:"admitted_by"`
	Expires    time.Time `json:"certificate_expires"`
	Config     string    `json:"config"`
	Identity   string    `json:"identity"`
	Started    bool      `json:"started"`
	NodesAlive int       `json:"nodes_alive"` // 0 if the agent was not started
}

func (c *cli) meshJoin() *cobra.Command {
	var n joiningNode
	var timeout time.Duration
	var tokenFile string
	cmd := &cobra.Command{
		Use:   "join HOST[:PORT] --token-file FILE | TOKEN@HOST[:PORT]",
		Short: "Join this host to an existing mesh",
		Long: `Joins this host to a mesh. It needs a token from "drover mesh token create" and the address of any node. It checks
that the host can run pods, asks the mesh to admit it, and writes the configuration and identity. If systemd is
available, it starts the agent and waits until the mesh sees it.

The mesh tests whether it can reach the host. A host behind NAT needs a mesh with --overlay wireguard, but no flag and
no open port. With 1:1 NAT, name its public address with --endpoint, so that other nodes can connect to it.

The host verifies the mesh against the token before it sends anything. Its private key never leaves the host.
A failed join leaves nothing behind, unless the mesh may have used the token. In that case, run the same command
again to resume.

The token is a secret, and every user of a host can read command arguments. Use TOKEN@HOST only on a host that has
no other users.`,
		Example: `  echo drover1-... | drover mesh join 192.0.2.10:7400 --token-file - --site frankfurt
  drover mesh join 192.0.2.10:7400 --token-file /root/token --endpoint 203.0.113.7`,
		Args: argCount(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			token, host, err := c.parseJoinArgs(args[0], tokenFile) // before signals are caught, so that Ctrl-C ends a blocked read
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
			defer stop()
			err = c.join(ctx, &n, token, host, timeout)
			var failed *transport.JoinError
			if err != nil && ctx.Err() != nil && !(errors.As(err, &failed) && failed.Unknown) {
				return errInterrupted
			}
			return err
		},
	}
	n.flags(cmd)
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "`file` that holds the token; - reads stdin")
	cmd.Flags().DurationVar(&timeout, "timeout", time.Minute, "how long to keep trying to reach the mesh")
	return cmd
}

func (c *cli) join(ctx context.Context, n *joiningNode, token transport.Token, host string, timeout time.Duration) error {
	what := "joining the mesh at " + host
	addr, err := resolve(ctx, what, host)
	if err != nil {
		return err
	}
	config, err := n.describe(c.machine, what, addr.Addr())
	if err != nil {
		return err
	}
	// Use placeholders for the settings that the mesh decides, so that all others are validated first.
	config.Role, config.Join = configs.Plain, []netip.AddrPort{addr}
	provisional, _, err := n.complete(what, config)
	if err != nil {
		return err
	}
	p := nodeFilesOf(n.config, config)
	if err := p.checkUnused(what); err != nil {
		return err
	}
	provisional.PodCIDR, provisional.PodCIDR6, provisional.Overlay = netip.Prefix{}, netip.Prefix{}, configs.Overlay{}
	if err := n.checkHost(ctx, c.machine, what, provisional); err != nil {
		return err
	}
	done, err := p.begin(what)
	if err != nil {
		return err
	}
	defer done()
	request := transport.JoinConfig{Token: token, Addr: addr, Node: config.Node, Address: config.Address, Endpoints: n.public}
	if n.needsAddress {
		request.Address = netip.AddrPortFrom(netip.IPv4Unspecified(), config.Address.Port())
	}
	admission, err := c.requestAdmission(ctx, p, request, what, timeout)
	if err != nil {
		return err
	}
	name, _, _ := net.SplitHostPort(host) // resolve has done that too
	if s := &admission.Settings; s.NodeCIDR.IsValid() && state.CheckEndpoint(name) == nil && !slices.Contains(s.JoinEndpoints, host) {
		s.JoinEndpoints = append(s.JoinEndpoints, host) // it has worked, and the others may be wrong
	}
	config, err = n.saveAdmission(ctx, c.machine, p, config, admission, what)
	if err != nil {
		return err
	}
	result := joinResult{
		Mesh: admission.Mesh, Node: config.Node, Site: config.Site, Address: config.Address.String(), Server: config.Role == configs.Server,
		AdmittedBy: admission.By, Expires: admission.Expires, Config: n.config, Identity: config.Identity,
		Tunnelled: config.Tunnelled(), Endpoints: config.Endpoints,
	}
	if result.Started, result.NodesAlive, err = n.start(ctx, c.machine, what, config); err != nil {
		return err
	}
	return c.print(result, func(w io.Writer) error { return result.write(w, n) })
}

// maxTokenLine limits the length of the line that holds the token.
const maxTokenLine = 4096 // bytes

// parseJoinArgs reads HOST[:PORT] and the token in file, or TOKEN@HOST[:PORT] if file is empty.
func (c *cli) parseJoinArgs(argument, file string) (transport.Token, string, error) {
	const what = "joining a mesh"
	text, host, ok := strings.Cut(argument, "@")
	form := "TOKEN@HOST:PORT"
	if file != "" {
		form, host, ok = "HOST:PORT, which --token-file requires", argument, !ok
	}
	if !ok || host == "" {
		return transport.Token{}, "", api.Errorf(api.InvalidArgument, what, "the argument is not %s", form).
			WithCure("run drover mesh token create on a node of the mesh: it prints the whole command")
	}
	if file != "" {
		var err error
		if text, err = c.firstLine(file); err != nil {
			return transport.Token{}, "", api.Errorf(api.InvalidArgument, what, "reading the token: %w", err)
		}
	}
	token, err := transport.ParseToken(text)
	if err != nil {
		return transport.Token{}, "", api.Errorf(api.InvalidArgument, what, "the token is invalid: %w", err).
			WithCure("copy it again from the output of drover mesh token create")
	}
	if _, _, err := net.SplitHostPort(host); err != nil {
		host = net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(defaultPort))
	}
	return token, host, nil
}

// firstLine reads only the first line of a file or of stdin, which may be a terminal that never sends EOF.
func (c *cli) firstLine(file string) (string, error) {
	in := c.in
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return "", err
		}
		defer f.Close()
		in = f
	}
	line, err := bufio.NewReader(io.LimitReader(in, maxTokenLine)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	return strings.TrimSpace(line), nil
}

// resolve finds the address of a host.
func resolve(ctx context.Context, what, host string) (netip.AddrPort, error) {
	name, port, err := net.SplitHostPort(host)
	if err != nil {
		return netip.AddrPort{}, api.Errorf(api.InvalidArgument, what, "%w", err)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return netip.AddrPort{}, api.Errorf(api.InvalidArgument, what, "%q is not a port number", port)
	}
	ips, err := endpoint.Resolve(ctx, name)
	if err != nil {
		return netip.AddrPort{}, api.Errorf(api.Unavailable, what, "resolving its name: %w", err).WithCure("give the IP address of a node of the mesh")
	}
	return netip.AddrPortFrom(ips[0], uint16(number)), nil
}

// requestAdmission asks the mesh to admit the host. If the outcome is unknown, it keeps the draft and its key for a retry.
func (c *cli) requestAdmission(ctx context.Context, p nodeFiles, config transport.JoinConfig, what string, timeout time.Duration) (*transport.Admission, error) {
	var err error
	if config.Key, err = p.key(); err != nil {
		p.discard()
		return nil, meshError(what, err)
	}
	if !c.structured() {
		last := ""
		config.Waiting = func(why string) {
			if why != last {
				fmt.Fprintln(c.err, "waiting: "+why)
			}
			last = why
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	admission, err := transport.Join(ctx, config)
	var failed *transport.JoinError
	switch {
	case err == nil:
		return admission, nil
	case !errors.As(err, &failed):
		p.discard()
		return nil, api.Errorf(api.Internal, what, "%w", err)
	case failed.Unknown:
		return nil, api.Errorf(api.Unavailable, what, "the mesh may or may not have admitted this host: %w", failed).
			WithCure("run the same command again to resume")
	}
	p.discard()
	return nil, api.Errorf(api.Code(failed.Code), what, "%s", failed.Why).WithCure(failed.Cure)
}

// saveAdmission checks the host against the mesh's settings, then writes the configuration and identity.
func (n *joiningNode) saveAdmission(ctx context.Context, m machine, p nodeFiles, c configs.Config, a *transport.Admission, what string) (configs.Config, error) {
	c.Role = configs.Plain
	if a.Settings.Server {
		c.Role = configs.Server
	}
	c.Join, c.PodCIDR, c.PodCIDR6 = a.Settings.Gossip, a.Settings.PodCIDR, a.Settings.PodCIDR6
	c.Overlay = configs.Overlay{Backend: cmp.Or(a.Settings.Backend, state.VXLAN), VNI: a.Settings.OverlayVNI, Port: a.Settings.OverlayPort, InnerPort: a.Settings.InnerPort}
	c.NodeCIDR, c.Endpoints, c.JoinEndpoints = a.Settings.NodeCIDR, a.Settings.Endpoints, a.Settings.JoinEndpoints
	if a.Settings.Address.IsValid() {
		c.Address = netip.AddrPortFrom(a.Settings.Address, c.Address.Port())
	} else if len(n.public) > 0 || n.needsAddress {
		p.discard()
		return c, api.Errorf(api.FailedPrecondition, what, "node %s has admitted this host, but is too old to give it an address", a.By).
			WithCure("upgrade the mesh, run drover node rm " + c.Node + " there, and join with a new token")
	}
	saveFailed := func(err error) error {
		return api.Errorf(api.FailedPrecondition, what, "the mesh has admitted this host, but saving its configuration failed: %w", err).
			WithCure("fix that, then run the same command again to resume")
	}
	c, file, err := n.complete(what, c)
	if err != nil {
		return c, saveFailed(err)
	}
	if err := n.checkHost(context.WithoutCancel(ctx), m, what, c); err != nil {
		e := api.AsError(err)
		e.Why = "the mesh has admitted this host, but " + e.Why
		e.Cure = "fix that, then run the same command again to resume; --no-check skips the host checks"
		return c, e
	}
	if err := p.commit(file, a.Write); err != nil {
		return c, saveFailed(err)
	}
	return c, nil
}

func (j joinResult) write(w io.Writer, n *joiningNode) error {
	role := "a plain node"
	if j.Server {
		role = "a server"
	}
	next := fmt.Sprintf("The agent is running and sees %d live nodes. List them with drover node ls", j.NodesAlive)
	if !j.Started {
		next = "Start the agent:\n  " + n.howToStart()
	}
	_, err := fmt.Fprintf(w, `This host is node %s of the mesh %s, %s, %s. Node %s admitted it.
  %-24s  configuration
  %-24s  keys

%s
`, j.Node, j.Mesh, role, whereIs(j.Address, j.Tunnelled, j.Endpoints), j.AdmittedBy, j.Config, j.Identity, next)
	return err
}
