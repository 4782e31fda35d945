cluster:
  # The cluster's name in the mesh, as in --to-cluster. Required, and can't be changed later.
  name: ""
  # The IPv4 networks from which the cluster gives addresses to pods. Required, unless kubeadm has recorded them.
  podCIDRs: []
  # For clusters that have the same pod network. Pods of the RuntimeClass then get their addresses from this network, which must be of the
  # same size, unused, and different in each cluster.
  movableCIDR: ""
  # The URL at which nodes reach the API server. The default is the ClusterIP of the Service "kubernetes".
  apiServer: ""
  # The TCP port on each node's InternalIP at which the API server calls the eviction webhook.
  webhookPort: 7443

mesh:
  # Create a new mesh. Set this in the first cluster only; the others use kubectl drover join.
  create: false
  # These five apply only with create. The first nodes to join become the mesh's servers.
  name: drover
  servers: 3
  overlay: vxlan
  # strict confines the nodes that are not servers. With open, root on any node controls the mesh.
  trust: strict
  # The pod network of plain hosts in the mesh. It must not overlap that of any cluster.
  podCIDR: 10.88.0.0/16
  # A new mesh's ports for gossip (UDP and TCP) and for pod traffic (UDP; wireguard takes the next two too). Set them alike in all
  # clusters. A mesh that exists keeps its own.
  newPorts: {gossip: 7401, overlay: 7402}
  # The port on each node's InternalIP for moves and Raft, both UDP and TCP.
  port: 7400
  # Any other value replaces the mesh's gossip port on this cluster's nodes.
  gossipPort: 7946

containerd:
  # containerd, k3s or rke2. It chooses the defaults of the settings below.
  distribution: containerd
  # containerd's configuration file. With k3s and rke2, drover edits the template beside it.
  config: ""
  # The containerd and runc programs on the node.
  binary: ""
  runc: ""
  # Runs on the node after the configuration has changed, for example [systemctl, restart, containerd].
  restartCommand: []

cni:
  # The defaults are the directories in containerd's configuration.
  confDir: ""
  binDir: ""
  # Plugins with which pods may move without a test by kubectl drover doctor, by their "type", such as [calico].
  allow: []

metrics:
  # Serve /metrics, /healthz and /readyz on each node's InternalIP, without TLS or authentication. podMonitor turns this on too.
  enabled: false
  port: 9464
  # These two need the Prometheus Operator. Give them the labels that your Prometheus selects, such as {release: prometheus}.
  podMonitor:
    enabled: false
    interval: 15s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap with the Grafana dashboard. Grafana's sidecar finds it by these labels.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}
    annotations: {}

# More fields of the agent's configuration, for example {bulkRate: 500mbit, log: {level: debug}}.
# {drills: {enabled: true}} lets drover drill run inject faults on the nodes.
# {bgp: {asn: 64512, peers: [{address: 192.0.2.1, asn: 64500}]}} announces pods to a router. A passwordFile is a path on the node.
agent: {}

# More environment variables of the agent, as in a Pod. For traces:
# [{name: OTEL_EXPORTER_OTLP_ENDPOINT, value: "http://collector.example:4318"}]
env: []

image:
  # Push drover-image.tar to your registry and name it here, or import it on each node.
  repository: localhost/drover
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The priority of the agents. For a class of the system, the chart adds the ResourceQuota without which GKE rejects their pods.
priorityClassName: system-node-critical

# The nodes that run drover.
nodeSelector:
  kubernetes.io/os: linux
tolerations:
  - operator: Exists
