// Package configs reads an agent's configuration strictly. An unknown field or invalid value is an error that shows the line
// and says what would be valid.
package configs

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/drover-mesh/drover/internal/logs"
	"github.com/drover-mesh/drover/state"
)

// Config is the configuration of an agent. The `want` tag describes a field's valid values for error messages.
// docs/reference/configuration.md is generated from the fields' comments, these tags and Default: go test ./configs -run Reference
// -update.
type Config struct {
	// Node is the node's name. It is unique in the mesh and must match the node's certificate. Required.
	Node string `yaml:"node" want:"a name of at most 63 lower-case letters, digits and '-', such as ams"`
	// Site is the node's location. Several nodes can share a site. It defaults to the node's name.
	Site string `yaml:"site" want:"a name of at most 63 lower-case letters, digits and '-', such as amsterdam"`
	// Address is the IPv4 address and port for control, Raft and bulk data. Pod traffic uses the same IP address. Required.
	Address netip.AddrPort `yaml:"address" want:"the IP address and UDP port that peers reach, such as 10.77.1.1:7400"`
	// Gossip is the address for gossip, over UDP and TCP. It defaults to the IP of `address`, port 7946.
	Gossip netip.AddrPort `yaml:"gossip" want:"the IP address and port that peers reach, such as 10.77.1.1:7946"`
	// Join is a list of peers through which to find the mesh. Every node can have the same list.
	Join []netip.AddrPort `yaml:"join" want:"gossip addresses of peers, such as [10.77.2.1:7946]"`
	// Endpoints is the public addresses or DNS names of a node that is reached through 1:1 NAT or over IPv6. The ports stay the same.
	Endpoints []string `yaml:"endpoints" want:"at most 4 IP addresses or DNS names, such as [203.0.113.7]"`
	// NodeCIDR is the mesh's network for nodes behind NAT. If it contains `address`, the agent gives the host that address.
	NodeCIDR netip.Prefix `yaml:"nodeCIDR" want:"an IPv4 network of /16 to /28, such as 10.86.0.0/20; \"\" is none"`
	// JoinEndpoints is where the node asks for the keys of the tunnels, if it has none that work.
	JoinEndpoints []string `yaml:"joinEndpoints" want:"at most 16 hosts with ports, such as [\"203.0.113.7:7400\"]"`
	// Role is whether the node stores the Raft log and votes. It defaults to `server` if `servers` names the node, and otherwise
	// to `plain`.
	Role Role `yaml:"role" want:"server or plain"`
	// Servers is the first one, three or five servers. Changing it later has no effect. Required unless `role` is set.
	Servers []string `yaml:"servers" want:"the names of a new mesh's servers, the same list on each node, such as [ams, fra, nyc]; to join an existing mesh, set role instead"`
	// Trust is what a new mesh starts with, if `servers` names only this node. Afterwards, use `drover mesh trust`.
	Trust Trust `yaml:"trust" want:"strict or open; \"\" is open"`
	// DeadServerAfter is how long a server can be silent before it loses its vote. The leader's value applies.
	DeadServerAfter Duration `yaml:"deadServerAfter" want:"a duration of a minute or more, such as 10m; \"\" is never"`
	// Lease is how long a node can be cut off before it freezes its pods that have a failover policy. Use the same value on all
	// servers: the leader's applies, and a new leader waits for the longest one ever used.
	Lease Duration `yaml:"lease" want:"a duration from 2s to 1m, such as 6s"`
	// TrafficWindow is the time over which the traffic of pods is averaged. Use the same value on all nodes.
	TrafficWindow Duration `yaml:"trafficWindow" want:"a duration from 2s to 1h, such as 2m"`

	// PodCIDR is the pod network. It is the same on all nodes, must not contain a node's address, and cannot be changed.
	PodCIDR netip.Prefix `yaml:"podCIDR" want:"an IPv4 network of /8 to /28, such as 10.88.0.0/16"`
	// PodCIDR6 is the IPv6 pod network. The first node that sets it adds it to the mesh; then it cannot be changed.
	PodCIDR6 netip.Prefix `yaml:"podCIDR6" want:"an IPv6 network of /64 or larger, such as fd00:10:88::/64; \"\" is none"`
	Overlay  Overlay      `yaml:"overlay"`
	// Gateway is whether outside clients that route through this node also get their replies through it. Pods then see this
	// node's address instead of the client's.
	Gateway bool `yaml:"gateway" want:"true or false"`

	BGP       BGP       `yaml:"bgp"`
	Neighbors Neighbors `yaml:"neighbors"`

	// Labels is the node's labels, for `nodeSelector`.
	Labels map[string]string `yaml:"labels" want:"names and values of at most 63 letters, digits, '-', '_' and '.', such as disk: ssd"`

	// Identity is where the node's keys and certificates are.
	Identity string `yaml:"identity" want:"the absolute path of a directory"`
	// StateDir is where images, pod files, logs and the Raft log are stored.
	StateDir string `yaml:"stateDir" want:"the absolute path of a directory"`
	// RunDir is where sockets, runc's state and CRIU's images are kept. It should be a tmpfs.
	RunDir string `yaml:"runDir" want:"the absolute path of a directory"`
	// Socket is the API socket. It defaults to `agent.sock` in `runDir`.
	Socket string `yaml:"socket" want:"an absolute path of at most 107 bytes"`
	// CgroupDriver is who creates the pods' cgroups. With `systemd`, each container is a scope, and downtime is longer. Change
	// it only while the node has no pods.
	CgroupDriver string `yaml:"cgroupDriver" want:"cgroupfs or systemd"`
	// CgroupParent is the parent of the pods' cgroups. It defaults to `/drover`, or `/drover.slice` with `systemd`. Change it
	// only while the node has no pods.
	CgroupParent string `yaml:"cgroupParent" want:"an absolute cgroup path such as /drover, or with the systemd driver a slice such as /drover.slice"`

	PageStore PageStore `yaml:"pageStore"`

	// DiskLimit is the most that drover stores in `stateDir`. Running pods can exceed it.
	DiskLimit Size `yaml:"diskLimit" want:"a size of 1MiB or more such as 100GiB; \"\" is unlimited"`
	// KeepLimit is the most that cached files and unused image layers may take.
	KeepLimit Size `yaml:"keepLimit" want:"a size of 1MiB or more such as 20GiB; \"\" is unlimited"`

	Registries Registries `yaml:"registries"`
	Rebalance  Rebalance  `yaml:"rebalance"`
	Health     Health     `yaml:"health"`
	Backup     Backup     `yaml:"backup"`

	// BulkRate is the bandwidth limit for all moves, standbys and image copies from this node. Control and Raft traffic is not
	// limited. A low limit makes downtime longer.
	BulkRate Rate `yaml:"bulkRate" want:"a rate such as 800kbit, 100mbit or 2.5gbit; \"\" is unlimited"`
	// RelayRate is the bandwidth limit for what this node relays between nodes behind NAT. Small packets always pass.
	RelayRate Rate `yaml:"relayRate" want:"a rate such as 800kbit, 100mbit or 2.5gbit; \"\" is unlimited"`
	Log       Log  `yaml:"log"`

	Offline Offline `yaml:"offline"`
	Metrics Metrics `yaml:"metrics"`
	Drills  Drills  `yaml:"drills"`

	// Drill is the directory of the agent's pause points; see package drill. It is only for labs and drills, and is omitted
	// from lists of fields.
	Drill string `yaml:"drill" want:"the absolute path of a directory that is root's" hidden:"true"`
}

// A Role is a node's part in Raft consensus.
type Role string

// The roles of a node.
const (
	Server Role = "server" // stores the Raft log and votes
	Plain  Role = "plain"  // is a client of the servers
)

// The cgroup drivers, named as in other container engines.
const (
	Cgroupfs = "cgroupfs" // the agent makes directories
	Systemd  = "systemd"  // the agent asks systemd for slices and scopes
)

// Overlay carries the pods' packets between nodes, over the IP of Config.Address. It must be the same on each node.
type Overlay struct {
	// Backend is how pod traffic travels between nodes. It is the same on all nodes and cannot be changed.
	Backend state.Backend `yaml:"backend" want:"vxlan, wireguard or routed"`
	// VNI is the VXLAN network identifier, the same on all nodes.
	VNI uint32 `yaml:"vni" want:"a number from 1 to 16777215"`
	// Port is the overlay's port, the same on all nodes. It defaults to 4789, or 51820 for WireGuard, which also uses the next
	// port to rotate keys.
	Port uint16 `yaml:"port" want:"a UDP port from 1 to 65535"`
	// InnerPort is the port of VXLAN inside WireGuard, the same on all nodes. It defaults to 4789.
	InnerPort uint16 `yaml:"innerPort" want:"a UDP port, or 0 for the default"`
}

// overlayPort returns a backend's standard or conventional port.
func overlayPort(b state.Backend) uint16 {
	if b == state.WireGuard {
		return 51820
	}
	return 4789
}

// BGP configures the routes that the node announces to routers.
type BGP struct {
	// ASN is the node's AS number. Use the same one on all nodes. Required with `bgp.peers`.
	ASN uint32 `yaml:"asn" want:"a number from 1 to 4294967294, such as 64512"`
	// Peers is the routers that the node connects to. Without any, BGP is off.
	Peers []BGPPeer `yaml:"peers" want:"at most 32 routers, such as [{address: 192.0.2.1, asn: 64500}]"`
	// Announce is the kinds of addresses that the node announces.
	Announce []Announcement `yaml:"announce" want:"a list of pods, podCIDR, clusterIPs and loadBalancers"`
	// Communities is the standard and large communities of every route.
	Communities []Community `yaml:"communities" want:"at most 32 communities, such as [\"64512:100\", \"64512:1:2\", no-export, no-advertise]"`
	// HoldTime is how long a session can be silent before it ends. The router's value applies if it is lower.
	HoldTime Duration `yaml:"holdTime" want:"a duration from 3s to 1h"`
	// RestartTime is how long routers keep the node's routes while its agent is down.
	RestartTime Duration `yaml:"restartTime" want:"a duration from 1s to 1h; \"\" turns graceful restart off"`
}

// A BGPPeer is a router.
type BGPPeer struct {
	// Address is the router's address. A session carries only the routes of its own IP family. Required.
	Address netip.Addr `yaml:"address" want:"a unicast IP address that is not IPv6 link-local, such as 192.0.2.1"`
	// ASN is the router's AS number. If it equals `bgp.asn`, the session is iBGP. Required.
	ASN uint32 `yaml:"asn" want:"a number from 1 to 4294967294, such as 64500"`
	// Port is the router's TCP port. It defaults to 179.
	Port uint16 `yaml:"port" want:"a TCP port"`
	// LocalAddress is the session's source address, and the next hop of its routes. By default the kernel chooses it.
	LocalAddress netip.Addr `yaml:"localAddress" want:"an address of this node, in the router's IP family"`
	// Multihop is whether the router can be more than one hop away.
	Multihop bool `yaml:"multihop" want:"true or false"`
	// PasswordFile is the file with the session's TCP MD5 password, of at most 80 bytes.
	PasswordFile string `yaml:"passwordFile" want:"the absolute path of a file"`
	// BFD is the interval of BFD packets. The session ends when three in a row are lost.
	BFD Duration `yaml:"bfd" want:"a duration from 50ms to 10s, such as 300ms; \"\" is off"`
	// Nodes is the nodes that use this router, for a file that several nodes share. By default all do.
	Nodes []string `yaml:"nodes" want:"names of nodes, such as [ams, fra]"`
}

// Rebalance limits the moves that the mesh makes by itself. The settings of the first live server by name count.
type Rebalance struct {
	// Auto is whether the mesh moves pods with the annotation `drover.dev/rebalance: auto`. Set this section alike on all servers.
	Auto bool `yaml:"auto" want:"true or false"`
	// Sustain is how long a move must stay worthwhile before it is made.
	Sustain Duration `yaml:"sustain" want:"a duration from 1s to 24h, such as 5m"`
	// Cooldown is how long a pod stays after a move. It doubles whenever the pod returns to a site.
	Cooldown Duration `yaml:"cooldown" want:"a duration from 1s to 24h, such as 15m"`
	// MovesPerHour is the budget of moves for the whole mesh.
	MovesPerHour uint16 `yaml:"movesPerHour" want:"a number from 1 to 1000"`
	// BytesPerHour is the budget for the memory and files of those moves.
	BytesPerHour Size `yaml:"bytesPerHour" want:"a size such as 20GiB; \"\" is unlimited"`
}

// Health sets how a node's failure is forecast, and how the mesh responds.
type Health struct {
	// Watch is whether the agent raises alarms for memory, disk space and pressure stalls.
	Watch bool `yaml:"watch" want:"true or false"`
	// Hook is a program that prints this node's other alarms.
	Hook string `yaml:"hook" want:"the absolute path of a program"`
	// HookEvery is the time between runs of the hook.
	HookEvery Duration `yaml:"hookEvery" want:"a duration of a second or more, such as 5s"`
	// DrainWithin is how long before an expected failure pods leave. Set it alike on all nodes.
	DrainWithin Duration `yaml:"drainWithin" want:"a duration of a second or more, such as 5m"`
	// MaxPercent is the share of nodes with alarms above which the mesh only warns. Set it alike on all nodes.
	MaxPercent uint16 `yaml:"maxPercent" want:"a number up to 100; with 0 the mesh always only warns"`
}

// Backup schedules backups of the mesh. Only servers write them.
type Backup struct {
	// Dir is where a server writes backups. Without it, there is no schedule.
	Dir string `yaml:"dir" want:"the absolute path of a directory"`
	// Recipients is the keys that backups are encrypted to. Required with `backup.dir`.
	Recipients []string `yaml:"recipients" want:"1 to 16 public keys from age-keygen, such as [age1...]"`
	// Every is the time between backups.
	Every Duration `yaml:"every" want:"a duration of a minute or more, such as 6h"`
	// Keep is how many of its backups the server keeps.
	Keep uint16 `yaml:"keep" want:"a number from 1 to 65535"`
}

// Neighbors configures ARP and IPv6 neighbor discovery for pods.
type Neighbors struct {
	// Interface is the Ethernet interface on which the node answers for its pods' addresses, and announces pods that arrive.
	Interface string `yaml:"interface" want:"the name of an interface, such as eth0; \"\" is off"`
	// LoadBalancerNodes is the nodes on this Ethernet that may answer for LoadBalancer addresses. The first live one does.
	LoadBalancerNodes []string `yaml:"loadBalancerNodes" want:"names of nodes, the same list on each of them, such as [ams, fra]"`
}

// PageStore configures where the memory of incoming pods is stored until they have loaded it.
type PageStore struct {
	// Dir is where the memory of incoming pods is collected. It must hold nothing else, and defaults to `pages` in `runDir`.
	Dir string `yaml:"dir" want:"the absolute path of a directory, on a tmpfs or on disk"`
	// Limit is the most that one move may put into the page store.
	Limit Size `yaml:"limit" want:"a size of 1MiB or more such as 512MiB or 1.5GiB, for each move; \"\" is unlimited"`
}

// Registries configures how this node pulls images.
type Registries struct {
	// AuthFile is the credentials for images that the node pulls by itself. It defaults to those of the agent's user.
	AuthFile string `yaml:"authFile" want:"the absolute path of a file with credentials, as docker login writes it"`
	// Insecure is a list of registries that may use plain HTTP or an untrusted certificate.
	Insecure []string `yaml:"insecure" want:"registries, with their ports, such as [registry.example.org:5000]"`
	// Mirrors is the registries to try first, in order, for the images of a registry. A path is put before the repository's name.
	Mirrors map[string][]string `yaml:"mirrors" want:"for each registry a list of HOST[:PORT][/PATH], such as {docker.io: [mirror.example.org:5000]}"`
}

// IsInsecure reports whether a registry may use plain HTTP or an untrusted certificate.
func (r Registries) IsInsecure(host string) bool { return slices.Contains(r.Insecure, host) }

// Log configures logging.
type Log struct {
	// Level is the lowest level that is logged.
	Level string `yaml:"level" want:"debug, info, warn or error"`
	// Format is the format of the log, which goes to stderr.
	Format string `yaml:"format" want:"text or json"`
}

// Metrics configures the endpoints for monitoring.
type Metrics struct {
	// Listen is the TCP address of `/metrics`, `/healthz` and `/readyz`. They have no TLS and no authentication.
	Listen netip.AddrPort `yaml:"listen" want:"an IP address and port, such as 127.0.0.1:9464, or 0.0.0.0:9464 for all IPv4 addresses; \"\" is off"`
}

// Offline configures how this node starts its pods while it can't reach the mesh.
type Offline struct {
	// NoSecrets is whether the Secrets of this node's pods must stay off its disk. After a reboot, such pods then wait for a server.
	NoSecrets bool `yaml:"noSecrets" want:"true or false"`
}

// Drills configures fault injection.
type Drills struct {
	// Enabled is whether `drover drill run`, on any node of the mesh, may inject faults on this node.
	Enabled bool `yaml:"enabled" want:"true or false"`
}

// Default returns the configuration of an empty file. The fields that the operator must provide are unset.
func Default() Config {
	return Config{
		// Long enough for a reboot, including firmware and a file system check. Adding the server back is harmless but takes
		// work, and removing it is not urgent until a second server fails.
		DeadServerAfter: Duration(10 * time.Minute),
		// A pod on a lost host is down for little more than this. A pod on a host that is partitioned for less keeps running.
		Lease: Duration(6 * time.Second),

		TrafficWindow: Duration(2 * time.Minute),

		Rebalance: Rebalance{Auto: true, Sustain: Duration(5 * time.Minute), Cooldown: Duration(15 * time.Minute), MovesPerHour: 32, BytesPerHour: 20 << 30},
		Health:    Health{Watch: true, HookEvery: Duration(5 * time.Second), DrainWithin: Duration(5 * time.Minute), MaxPercent: 34},
		Backup:    Backup{Every: Duration(6 * time.Hour), Keep: 28},

		BGP: BGP{
			Announce: []Announcement{AnnouncePods, AnnounceClusterIPs, AnnounceLoadBalancers},
			HoldTime: Duration(30 * time.Second), RestartTime: Duration(2 * time.Minute),
		},

		PodCIDR:      netip.MustParsePrefix("10.88.0.0/16"),
		Overlay:      Overlay{Backend: state.VXLAN, VNI: 4088},
		Identity:     "/etc/drover/identity",
		StateDir:     "/var/lib/drover",
		RunDir:       "/run/drover",
		CgroupDriver: Cgroupfs,
		Log:          Log{Level: "info", Format: "text"},
	}
}

// Assumed returns Default with the derived fields filled in. It is for a host whose configuration file is gone.
func Assumed() Config {
	c := Default()
	c.derive()
	return c
}

// maxFile limits the file size. A real configuration has a few hundred bytes.
const maxFile = 64 << 10

// Load reads and validates the configuration at path. If it is invalid, the error is an *Error that lists every problem.
func Load(path string) (Config, error) {
	f, err := os.Open(path)
	if err != nil {
		return Config{}, fmt.Errorf("reading the configuration: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return Config{}, fmt.Errorf("reading the configuration: %w", err)
	}
	return Parse(filepath.Base(path), data)
}

// Parse is like Load, but takes the file's name and content.
func Parse(name string, data []byte) (Config, error) {
	c := Default()
	doc := read(data, &c)
	c.check(doc)
	if len(doc.problems) > 0 {
		return Config{}, newError(name, data, doc.problems)
	}
	c.derive()
	return c, nil
}

// Tunnelled reports whether the node's address exists only inside the tunnels.
func (c Config) Tunnelled() bool { return c.NodeCIDR.Contains(c.Address.Addr()) }

// gossipPort is memberlist's own default.
const gossipPort = 7946

// derive fills in what follows from other fields.
func (c *Config) derive() {
	c.Gossip = c.gossip()
	if c.Overlay.Port == 0 {
		c.Overlay.Port = overlayPort(c.Overlay.Backend)
	}
	if c.Site == "" {
		c.Site = c.Node
	}
	c.Role = c.role()
	c.Socket = c.socket()
	c.CgroupParent = c.cgroupParent()
	c.PageStore.Dir = c.pageStore()
}

func (c *Config) gossip() netip.AddrPort {
	if !c.Gossip.IsValid() && c.Address.IsValid() {
		return netip.AddrPortFrom(c.Address.Addr(), gossipPort)
	}
	return c.Gossip
}

func (c *Config) role() Role {
	switch {
	case c.Role != "":
		return c.Role
	case slices.Contains(c.Servers, c.Node):
		return Server
	}
	return Plain
}

func (c *Config) socket() string { return cmp.Or(c.Socket, filepath.Join(c.RunDir, "agent.sock")) }

func (c *Config) pageStore() string { return cmp.Or(c.PageStore.Dir, filepath.Join(c.RunDir, "pages")) }

func (c *Config) cgroupParent() string {
	if c.CgroupParent == "" && c.CgroupDriver == Systemd {
		return "/drover.slice"
	}
	return cmp.Or(c.CgroupParent, "/drover")
}

// Logger returns a logger that writes to w with l's level and format.
func (l Log) Logger(w io.Writer) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(l.Level)) // checked by Load; otherwise info
	return logs.New(w, level, l.Format == "json")
}

// Trust is how far a mesh trusts its plain nodes.
type Trust string

// The values of [Config.Trust].
const (
	Open   Trust = "open"   // root on any node administers the mesh
	Strict Trust = "strict" // plain nodes may do only what their pods need
)
