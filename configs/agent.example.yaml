# Configuration of a drover agent: /etc/drover/agent.yaml. A field that isn't known is an error.

# Name of this node, unique in the mesh: the name that its certificate was made for.
node: ams

# Where the node stands; several nodes may share a site, and `drover migrate --to` takes either.
# Default: the node's name.
site: amsterdam

# IP address and UDP port for QUIC: control, snapshots and Raft. The packets of pods go between the nodes
# from this IP too. Peers must be able to reach it. On links that lose packets, transfers use the same port over TCP.
address: 192.0.2.10:7400

# IP address and port for gossip, UDP and TCP, encrypted. Default: the IP of address, port 7946.
gossip: 192.0.2.10:7946

# Gossip addresses of any peers, to find the others through. The same list may stand on each node.
join: [198.51.100.10:7946, 203.0.113.10:7946]

# For NAT, which needs the overlay wireguard. drover mesh init and join set these; see docs/network/nat.md.
endpoints: []     # public addresses or DNS names of this host
nodeCIDR: ""      # the mesh's network for nodes behind NAT
joinEndpoints: [] # reachable nodes, as HOST:PORT

# Whether this node is a server, which keeps the mesh's log and votes, or plain, which asks the servers.
# Default: server if servers names the node, else plain.
role: server

# The servers with which a new mesh begins, by name: one, three or five, at different sites, the same list
# on each node. A node that joins a mesh that is there, as `drover mesh join` does, has role and no servers.
servers: [ams, fra, nyc]

# What a new mesh starts with: open, or strict if servers names only this node. Afterwards, use drover mesh trust.
trust: open

# For how long a server may not answer before it loses its vote, if at least three others are left to vote: at least
# 1m, "" is never. Started again it gets its vote back by itself. Default: 10m.
deadServerAfter: 10m

# How long the leases are that this node grants while it is the leader of the servers, the same on each server: a node that
# is cut off for longer freezes its pods with a failover policy, and others start them. From 2s to 1m. Default: 6s.
lease: 6s

# The time over which the traffic of pods is averaged, the same on each node. From 2s to 1h. Default: 2m.
trafficWindow: 2m

# What the manifests of pods may ask of their node (nodeSelector), as Kubernetes has it. Default: none.
labels:
  disk: ssd

# Network of the pods' addresses, the same on each node. Default: 10.88.0.0/16.
podCIDR: 10.88.0.0/16

# Network of the IPv6 addresses that pods get beside those, the same on each node. Default: none, pods have IPv4 alone.
podCIDR6: fd00:10:88::/64

# What carries the pods' packets between nodes, the same on each node.
overlay:
  # vxlan, in the clear: over a network that you trust. wireguard: encrypted, over any network. routed: as they are, where
  # all nodes share an Ethernet. Default: vxlan. It is the mesh's from its first node on.
  backend: vxlan
  # Network identifier of VXLAN.
  vni: 4088
  # UDP port. Default: 4789, and for wireguard 51820, which takes the next one too, while keys are changed.
  port: 4789
  # With wireguard, the port of VXLAN inside the tunnels. 0 means 4789.
  innerPort: 0

# Whether hosts outside the mesh may use this node as their way to pods even if other nodes can't reach them: pods see this
# node's address instead of theirs, and answer by it. Default: false.
gateway: false

# Routes that this node announces. Without peers, BGP is off.
bgp:
  asn: 64512
  peers: [] # such as [{address: 192.0.2.1, asn: 64500, passwordFile: /etc/drover/bgp-password, bfd: 300ms}]
  announce: [pods, clusterIPs, loadBalancers] # podCIDR adds the whole pod network
  communities: [] # such as ["64512:100", no-export]
  holdTime: 30s
  # How long routers keep the routes while the agent is down. "" turns graceful restart off.
  restartTime: 2m

neighbors:
  # The Ethernet interface on which this node answers ARP and neighbor discovery for its pods. "" is off.
  interface: ""
  # The first live one of these nodes also answers for LoadBalancer addresses.
  loadBalancerNodes: []

# Directory with node.crt, node.key, ca.crt and gossip.key, as `drover mesh init` and `join` make it. With ca.key
# in it too, as on servers, the node can admit others.
identity: /etc/drover/identity

# What must outlive a reboot: images, the writable layers of pods, the Raft log, the journal of migrations.
stateDir: /var/lib/drover

# What must not: sockets, the state of runc, and the memory images of a running migration. A tmpfs.
runDir: /run/drover

# Socket of the control API, for `drover` on this host. Default: agent.sock in runDir.
socket: /run/drover/agent.sock

# Who makes the control groups of pods: cgroupfs, the agent itself, or systemd, which then shows each container as
# a scope. A restore takes longer with systemd, and so does a pod's downtime.
cgroupDriver: cgroupfs

# Cgroup below which each pod gets its own. Default: /drover, or /drover.slice for the driver systemd. It can be
# changed when no pod is on the node.
cgroupParent: /drover

# Where the memory of a pod is kept that moves to this node, until the pod has it.
pageStore:
  # A directory with nothing else in it. On a tmpfs the pod's memory takes room twice, for a while; on disk it need not
  # have that room, but pages take longer to reach the pod. Default: pages in runDir.
  dir: /run/drover/pages
  # Most that one move may put there, such as 512MiB or 1.5GiB. "" is as much as there is room for.
  limit: ""

# Most that drover's files may take in stateDir, such as 100GiB; `drover volume df` shows them. What is kept only to make
# later moves cheaper gives way; then moves, standbys, checkpoints and images that don't fit are refused. Pods that run
# here go on, and may write more. "" is as much as there is room for.
diskLimit: ""

# Most that this node keeps only to make later moves cheaper, such as 20GiB: files of pods that have left, and layers that
# nothing needs. The oldest go first. "" is as much as there is room for.
keepLimit: ""

# Registries, when this node pulls images by itself: because a pod wants one that no node has.
registries:
  # Credentials, as `docker login` or `podman login` write them. Default: those of the user that the agent
  # runs as.
  authFile: /etc/drover/registries.json
  # Registries to be spoken to in plain HTTP, or that have a certificate that nobody vouches for.
  insecure: [registry.example.org:5000]
  # Registries to try first for the images of another one. The origin is asked if they all fail.
  mirrors:
    docker.io: [registry.example.org:5000/hub]

# Limits on moving the pods that opt in closer to their peers and clients.
rebalance:
  auto: true
  sustain: 5m
  cooldown: 15m
  movesPerHour: 32
  bytesPerHour: 20GiB

# Alarms before this node fails, and the evacuation of pods that opt in.
health:
  watch: true
  hook: "" # a program that prints alarms
  hookEvery: 5s
  drainWithin: 5m
  maxPercent: 34

# Encrypted backups of the mesh, on a server. Default: none.
backup:
  dir: ""
  recipients: [] # public keys from age-keygen
  every: 6h
  keep: 28

# Most that migrations may send: bits a second, such as 800kbit, 100mbit or 2.5gbit. "" is unlimited.
bulkRate: ""

# The same for what this node relays between nodes behind NAT.
relayRate: ""

log:
  level: info # debug, info, warn or error
  format: text # text or json

offline:
  # Keep the Secrets of this node's pods off its disk. After a reboot, such pods then wait for a server.
  noSecrets: false

metrics:
  # TCP address of /metrics, /healthz and /readyz, without TLS or authentication. Default: "", which is off.
  listen: 127.0.0.1:9464

drills:
  # Whether drover drill run may inject faults on this node.
  enabled: false
