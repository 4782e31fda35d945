package main

import (
	"fmt"
	"io"
	"net/netip"
	"os/signal"
	"slices"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// externalAddress belongs to no real network (RFC 5737), so the route to it is the default route.
var externalAddress = netip.AddrFrom4([4]byte{192, 0, 2, 1})

// initResult is the output of drover mesh init.
type initResult struct {
	Mesh      string   `json:"mesh"`
	Node      string   `json:"node"`
	Site      string   `json:"site"`
	Address   string   `json:"address"`
	Endpoints []string `json:"endpoints,omitempty"`
	PodCIDR   string   `json:"pod_cidr"`
	PodCIDR6  string   `json:"pod_cidr6,omitempty"`
	Overlay   string   `json:"overlay"`
	Config    string   `json:"config"`
	Identity  string   `json:"identity"`
	Started   bool     `json:"started"`
}

func (c *cli) meshInit() *cobra.Command {
	var n joiningNode
	var dir, podCIDR, podCIDR6, overlay, trust string
	var nodes []string
	var nodeCIDR netip.Prefix
	cmd := &cobra.Command{
		Use:   "init [NAME]",
		Short: "Create a mesh with this host as its first node",
		Long: `Creates a mesh called NAME (default: drover) with this host as its first server. Writes the host's configuration,
its identity, and the certificate authority that admits other hosts. Starts the agent if systemd is available.

With --nodes, it only writes the identities of several initial nodes to a directory. You copy them to the nodes.`,
		Example: `  drover mesh init prod --node ams --site amsterdam --address 192.0.2.10:7400
  drover mesh init                               # use the host's name and address
  drover mesh init --pod-cidr6 fd00:10:88::/64   # also give pods IPv6 addresses
  drover mesh init prod --overlay wireguard --endpoint 203.0.113.7   # on a cloud VM
  drover mesh init prod --nodes ams,fra,nyc --dir mesh`,
		Args: argCount(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			name := "drover"
			if len(args) > 0 {
				name = args[0]
			}
			if trust != api.TrustOpen && trust != api.TrustStrict {
				return api.Errorf(api.InvalidArgument, "creating the mesh "+name, "--trust %q must be strict or open", trust)
			}
			if len(nodes) > 0 && trust == api.TrustStrict {
				return api.Errorf(api.InvalidArgument, "creating the mesh "+name, "--trust strict does not work with --nodes").
					WithCure("start the nodes, then run drover mesh trust strict")
			}
			if len(nodes) > 0 {
				return c.initDirectory(name, dir, nodes)
			}
			if cmd.Flags().Changed("dir") {
				return api.Errorf(api.InvalidArgument, "creating the mesh "+name, "--dir works only together with --nodes")
			}
			if len(n.public) > 0 || cmd.Flags().Changed("node-cidr") {
				if state.Backend(overlay) != state.WireGuard {
					return api.Errorf(api.InvalidArgument, "creating the mesh "+name, "--endpoint and --node-cidr are for NAT, which needs WireGuard").
						WithCure("add --overlay wireguard")
				}
				n.nodeCIDR = nodeCIDR
			}
			return c.initHost(cmd, &n, name, podCIDR, podCIDR6, state.Backend(overlay), configs.Trust(trust))
		},
	}
	n.flags(cmd)
	cmd.Flags().StringVar(&podCIDR, "pod-cidr", configs.Default().PodCIDR.String(), "pod `network`, /8 to /28; cannot be changed later")
	cmd.Flags().StringVar(&podCIDR6, "pod-cidr6", "", "optional IPv6 pod `network`, /64 or larger")
	cmd.Flags().TextVar(&nodeCIDR, "node-cidr", state.DefaultNodeCIDR(), "`network` for the addresses of nodes behind NAT, /16 to /28")
	cmd.Flags().StringVar(&overlay, "overlay", string(configs.Default().Overlay.Backend), "pod network `backend`: vxlan, wireguard (encrypted) or routed (shared Ethernet); cannot be changed later")
	cmd.Flags().StringVar(&trust, "trust", api.TrustOpen, "`mode`: strict (recommended) confines plain nodes; with open, root on any node is an admin")
	cmd.Flags().StringVar(&dir, "dir", "mesh", "with --nodes: `directory` to write the identities to")
	cmd.Flags().StringSliceVar(&nodes, "nodes", nil, "only write identities for these comma-separated `names`")
	return cmd
}

// initHost makes this host the first node of a mesh.
func (c *cli) initHost(cmd *cobra.Command, n *joiningNode, name, podCIDR, podCIDR6 string, overlay state.Backend, trust configs.Trust) error {
	what := "creating the mesh " + name
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	config, err := n.describe(c.machine, what, externalAddress)
	if err != nil {
		return err
	}
	config.Servers, config.NodeCIDR, config.Endpoints = []string{config.Node}, n.nodeCIDR, n.public
	if n.needsAddress {
		config.Address = netip.AddrPortFrom(n.nodeCIDR.Addr().Next(), defaultPort)
	}
	if trust == configs.Strict { // older agents refuse the field
		config.Trust = trust
	}
	if config.PodCIDR, err = netip.ParsePrefix(podCIDR); err != nil {
		return api.Errorf(api.InvalidArgument, what, "--pod-cidr %q is not a network such as 10.88.0.0/16", podCIDR)
	}
	if err := config.PodCIDR6.UnmarshalText([]byte(podCIDR6)); err != nil {
		return api.Errorf(api.InvalidArgument, what, "--pod-cidr6 %q is not a network such as fd00:10:88::/64", podCIDR6)
	}
	if config.Overlay.Backend = overlay; !slices.Contains(state.Backends(), overlay) {
		return api.Errorf(api.InvalidArgument, what, "--overlay %q must be one of %v", overlay, state.Backends())
	}
	config, file, err := n.complete(what, config)
	if err != nil {
		return err
	}
	if reason := checkNetworks(config); reason != "" {
		return api.Errorf(api.InvalidArgument, what, "%s", reason).WithCure("choose another --node-cidr")
	}
	p := nodeFilesOf(n.config, config)
	if err := p.checkUnused(what); err != nil {
		return err
	}
	if err := n.checkHost(ctx, c.machine, what, config); err != nil {
		return err
	}
	done, err := p.begin(what)
	if err != nil {
		return err
	}
	defer done()
	if err := p.commit(file, func(dir string) error { return transport.Found(dir, name, config.Node) }); err != nil {
		p.discard()
		return meshError(what, err)
	}
	result := initResult{
		Mesh: name, Node: config.Node, Site: config.Site, Address: config.Address.String(), PodCIDR: config.PodCIDR.String(), Overlay: string(overlay),
		Config: n.config, Identity: config.Identity, Endpoints: config.Endpoints,
	}
	if config.PodCIDR6.IsValid() {
		result.PodCIDR6 = config.PodCIDR6.String()
	}
	if result.Started, _, err = n.start(ctx, c.machine, what, config); err != nil {
		return err
	}
	return c.print(result, func(w io.Writer) error { return result.write(w, n) })
}

// checkNetworks returns why a new mesh would refuse its first node's networks, or "".
func checkNetworks(c configs.Config) string {
	m := state.New()
	m.Apply(state.SetMesh{PodCIDR: c.PodCIDR, Backend: c.Overlay.Backend})
	m.Apply(state.RaiseFeatureLevel{Level: state.MaxFeatureLevel})
	return m.Apply(state.SetMesh{PodCIDR: c.PodCIDR, Backend: c.Overlay.Backend, NodeCIDR: c.NodeCIDR}).Reason
}

// encryptionOf says whether a backend encrypts pod traffic.
var encryptionOf = map[state.Backend]string{state.VXLAN: "not encrypted (vxlan)", state.WireGuard: "encrypted (wireguard)", state.Routed: "not encrypted (routed)"}

func (f initResult) write(w io.Writer, n *joiningNode) error {
	next := "The agent is running. Check it with drover status"
	if !f.Started {
		next = "Start the agent:\n  " + n.howToStart()
	}
	_, err := fmt.Fprintf(w, `Created the mesh %s. This host is its first server, %s, %s.
Pod traffic between nodes is %s.
  %-24s  configuration
  %-24s  keys; back up ca.key, which admits new nodes

%s

To add a host, create a token. This prints the command to run on the new host:
  drover mesh token create             for a plain node
  drover mesh token create --server    for a server; a mesh should have three, at three sites
`, f.Mesh, f.Node, whereIs(f.Address, false, f.Endpoints), encryptionOf[state.Backend(f.Overlay)], f.Config, f.Identity, next)
	return err
}
