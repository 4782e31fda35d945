package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// defaultPort is the agent's QUIC port.
const defaultPort = 7400

// noAddress stands for an address that the mesh has yet to give.
var noAddress = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// startTimeout is how long an agent may take to start and appear in the mesh.
const startTimeout = time.Minute

// joiningNode holds the flags that describe a host that is about to become a node.
type joiningNode struct {
	config  string
	node    string
	site    string
	address string
	public  []string
	labels  map[string]string
	state   string
	run     string
	noStart bool
	noCheck bool

	nodeCIDR     netip.Prefix // of a new mesh
	needsAddress bool         // from the node CIDR
}

func (n *joiningNode) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&n.node, "node", "", "unique node `name` (default: the host name)")
	f.StringVar(&n.site, "site", "", "site `name`; nodes may share a site (default: the node name)")
	f.StringVar(&n.address, "address", "", "UDP `IP:PORT` that peers connect to (default: the outgoing IP, port 7400)")
	f.StringSliceVar(&n.public, "endpoint", nil, "public IP address or DNS `name` of a host behind 1:1 NAT, as in a cloud; repeatable")
	f.StringToStringVar(&n.labels, "label", nil, "node label, as `KEY=VALUE`; repeatable")
	f.StringVar(&n.config, "config", unitConfig, "configuration `file` to write; the identity goes next to it")
	f.StringVar(&n.state, "state-dir", configs.Default().StateDir, "`directory` for images and pod files")
	f.StringVar(&n.run, "run-dir", configs.Default().RunDir, "tmpfs `directory` for sockets and memory in transit")
	f.BoolVar(&n.noStart, "no-start", false, "don't start the agent")
	f.BoolVar(&n.noCheck, "no-check", false, "skip the host checks")
}

// describe returns the configuration, without the settings that the mesh decides. towards is the address of another node.
func (n *joiningNode) describe(m machine, what string, towards netip.Addr) (configs.Config, error) {
	c := configs.Default()
	if n.node == "" {
		name, err := m.Hostname()
		if err != nil {
			return c, api.Errorf(api.FailedPrecondition, what, "cannot read the host name: %w", err).WithCure("set the node name with --node")
		}
		n.node, _, _ = strings.Cut(strings.ToLower(name), ".")
	}
	if err := transport.CheckNode(n.node); err != nil {
		return c, api.Errorf(api.InvalidArgument, what, "%w", err).WithCure("set the node name with --node")
	}
	c.Node, c.Site, c.Labels, c.StateDir, c.RunDir = n.node, n.site, n.labels, n.state, n.run
	if c.Site == "" {
		c.Site = c.Node
	}
	if err := transport.CheckNode(c.Site); err != nil {
		return c, api.Errorf(api.InvalidArgument, what, "--site: %w", err)
	}
	if reason := (state.Node{Endpoints: n.public}).CheckContact(); reason != "" {
		return c, api.Errorf(api.InvalidArgument, what, "--endpoint: %s", strings.TrimPrefix(reason, "its endpoint: "))
	}
	var err error
	if n.needsAddress = n.address == "" && (len(n.public) > 0 || towards.Is6()); n.needsAddress {
		c.Address = netip.AddrPortFrom(noAddress, defaultPort)
	} else if c.Address, err = n.peerAddress(m, towards); err != nil {
		fix := "set the address that other nodes connect to, such as --address 192.0.2.10:7400"
		if errors.Is(err, errNoIPv4) {
			fix = "on an IPv6-only site, join at the IPv6 endpoint of a server; see docs/network/nat.md"
		}
		return c, api.Errorf(api.InvalidArgument, what, "%w", err).WithCure(fix)
	}
	if n.config, err = filepath.Abs(n.config); err != nil {
		return c, api.Errorf(api.FailedPrecondition, what, "%w", err)
	}
	c.Identity = filepath.Join(filepath.Dir(n.config), "identity")
	return c, nil
}

func (n *joiningNode) peerAddress(m machine, towards netip.Addr) (netip.AddrPort, error) {
	if n.address == "" {
		ip, err := m.AddressTo(towards)
		if err != nil {
			return netip.AddrPort{}, fmt.Errorf("cannot determine this host's address: %w", err)
		}
		return netip.AddrPortFrom(ip, defaultPort), nil
	}
	if ip, err := netip.ParseAddr(n.address); err == nil {
		return netip.AddrPortFrom(ip, defaultPort), nil
	}
	addr, err := netip.ParseAddrPort(n.address)
	if err != nil {
		return addr, fmt.Errorf("--address %q is not an IP address with an optional port", n.address)
	}
	return addr, nil
}

// complete renders c and parses it as the agent will. It returns the result with its derived fields, and the file's content.
func (n *joiningNode) complete(what string, c configs.Config) (configs.Config, []byte, error) {
	file := c.Format()
	read, err := configs.Parse(filepath.Base(n.config), file)
	var invalid *configs.Error
	if errors.As(err, &invalid) {
		e := &api.Error{Code: api.InvalidArgument, What: what}
		for _, p := range invalid.Problems {
			e.Violations = append(e.Violations, api.Violation{Field: p.Field, Why: strings.TrimPrefix(p.Why, p.Field+": ")})
		}
		return c, nil, e
	}
	if err != nil {
		return c, nil, api.Errorf(api.InvalidArgument, what, "%w", err)
	}
	header := "# Written by drover. All fields are described in docs/reference/configuration.md\n"
	return read, append([]byte(header), file...), nil
}

// checkHost checks that the agent can run on this host, before anything is changed.
func (n *joiningNode) checkHost(ctx context.Context, m machine, what string, c configs.Config) error {
	if err := m.Listen(c); errors.Is(err, syscall.EADDRNOTAVAIL) {
		return api.Errorf(api.FailedPrecondition, what, "the agent cannot listen on this host: it does not have the address %s", c.Address.Addr()).
			WithCure("if NAT leads that address here, as in a cloud, use --endpoint instead of --address; the mesh needs --overlay wireguard for that")
	} else if err != nil {
		return api.Errorf(api.FailedPrecondition, what, "the agent cannot listen on this host: %w", err).
			WithCure("set --address to an IP address of this host and a free UDP port; ss -lnup lists the ports in use")
	}
	if n.noCheck {
		return nil
	}
	report := m.Examine(ctx, c)
	if report.Ready {
		return nil
	}
	e := &api.Error{
		Code: api.FailedPrecondition, What: what, Why: "pods can't run on this host yet",
		Cure: "run drover doctor for details; --no-check skips these checks",
	}
	for _, f := range report.Findings {
		if f.Level == doctor.Fail {
			why := f.Found
			if f.Cure != "" {
				why += "; fix: " + f.Cure
			}
			e.Violations = append(e.Violations, api.Violation{Field: f.Check, Why: why})
		}
	}
	return e
}

// start starts the agent and waits until the mesh sees the node. started is false if the operator must start it.
func (n *joiningNode) start(ctx context.Context, m machine, what string, c configs.Config) (started bool, alive int, err error) {
	if n.noStart {
		return false, 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	switch err := m.StartAgent(ctx, n.config); {
	case errors.Is(err, errNoSupervisor):
		return false, 0, nil
	case err != nil:
		return false, 0, api.Errorf(api.FailedPrecondition, what, "the host is now a node, but its agent failed to start: %w", err).WithCure("see journalctl -u drover-agent")
	}
	alive, err = awaitMesh(ctx, c)
	if err != nil {
		return true, 0, api.Errorf(api.Unavailable, what, "the host is now a node and its agent is running, but it cannot reach the mesh: %w", err).
			WithCure("see drover status and journalctl -u drover-agent; all nodes must reach each other on the ports listed in docs/start/requirements.md")
	}
	return true, alive, nil
}

// awaitMesh waits until this node is alive in a mesh that has a leader, and returns the number of live nodes.
func awaitMesh(ctx context.Context, c configs.Config) (alive int, err error) {
	client := api.NewClient(c.Socket)
	defer client.Close()
	tick := time.NewTicker(200 * time.Millisecond) // the API has no watch for this
	defer tick.Stop()
	for {
		var status api.Status
		known, listErr := registered(ctx, client, c.Node) // first, so that the status counts this node
		status, err = client.GetStatus(ctx)
		switch {
		case err == nil && status.Leader == "":
			err = errors.New(strings.Join(append([]string{"the agent sees no leader"}, status.Problems...), "\n  "))
		case err == nil && known:
			return status.NodesAlive, nil
		case err == nil:
			err = listErr
		}
		select {
		case <-ctx.Done():
			return 0, err
		case <-tick.C:
		}
	}
}

func registered(ctx context.Context, client *api.Client, node string) (bool, error) {
	nodes, err := client.ListNodes(ctx)
	if err != nil {
		return false, err
	}
	for _, n := range nodes {
		if n.Name == node && n.State == api.NodeAlive {
			return true, nil
		}
	}
	return false, errors.New("the mesh has not registered it yet")
}

// whereIs says how other nodes reach a node.
func whereIs(address string, tunnelled bool, endpoints []string) string {
	switch {
	case len(endpoints) > 0:
		return fmt.Sprintf("at %s, and at %s in the tunnels", strings.Join(endpoints, ", "), address)
	case tunnelled:
		return fmt.Sprintf("behind NAT or a firewall, at %s in the tunnels", address)
	}
	return "at " + address
}

// howToStart returns the command that starts the agent manually.
func (n *joiningNode) howToStart() string {
	if n.config == unitConfig {
		return "systemctl enable --now drover-agent\n  or, without systemd: drover agent"
	}
	return "drover agent --config " + n.config
}
