package kubelab

import (
	"context"
	"embed"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/internal/controlplane"
)

// Services of a node, by the names that its systemctl knows. The last four run on the first node of a cluster only.
const (
	Containerd        = "containerd"
	Kubelet           = "kubelet"
	Proxy             = "kube-proxy"
	Etcd              = "etcd"
	APIServer         = "kube-apiserver"
	ControllerManager = "kube-controller-manager"
	Scheduler         = "kube-scheduler"
)

// flanneld is a service of each node in a lab with Flannel.
const flanneld = "flanneld"

// Agent stands for drover's pod in [Lab.Log].
const Agent = "drover"

const (
	systemPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	configDir  = "/etc/kubernetes"
)

//go:embed node
var templates embed.FS

// values are what the templates refer to.
type values struct {
	Cluster
	Subnets                  map[string]netip.Prefix // by node
	ServiceCIDR, DNSService  string
	PauseImage, CoreDNSImage string

	Node       string
	Address    netip.Addr
	Subnet     netip.Prefix
	Peers      map[string]netip.Addr // the other nodes
	Programs   []string
	Tools      string
	Containerd string
	Flannel    bool
	OpenFiles  uint64
}

func clusterValues(c Cluster) values {
	v := values{Cluster: c, Subnets: map[string]netip.Prefix{}, ServiceCIDR: serviceCIDR, DNSService: dnsService, PauseImage: pauseImage, CoreDNSImage: coreDNSImage}
	for _, node := range c.Nodes {
		v.Subnets[node] = c.subnet(node)
	}
	return v
}

func render(name string, v values) (string, error) {
	quote := func(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
	t, err := template.New(name).Funcs(template.FuncMap{"quote": quote}).ParseFS(templates, "node/"+name)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	err = t.Execute(&text, v)
	return text.String(), err
}

func (l *Lab) nodeValues(c Cluster, node string) (values, error) {
	v := clusterValues(c)
	v.Node, v.Subnet, v.Peers = node, c.subnet(node), map[string]netip.Addr{}
	v.Programs, v.Tools, v.Containerd, v.Flannel = l.plan.programs(), l.plan.Tools, l.plan.Containerd, l.plan.CNI == flannel
	for _, name := range c.Nodes {
		site, err := l.Site(name)
		if err != nil {
			return v, err
		}
		v.Peers[name] = site.Address
	}
	v.Address = v.Peers[node]
	delete(v.Peers, node)
	// The kubelet fails if it can't set its limit, and raising the hard limit takes a capability that root may lack.
	var limit unix.Rlimit
	err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)
	v.OpenFiles = limit.Max
	return v, err
}

// prepareNode gives a site the mounts, network and configuration of a node. It starts nothing.
func (l *Lab) prepareNode(ctx context.Context, c Cluster, node string, cr *controlplane.Credentials) error {
	v, err := l.nodeValues(c, node)
	if err != nil {
		return err
	}
	files := map[string]string{
		configDir + "/pki/ca.crt":   cr.CA(),
		configDir + "/admin.conf":   controlplane.AdminConfig(c.Name, cr),
		configDir + "/kubelet.conf": cr.KubeletConfig(node),
	}
	for name, path := range map[string]string{
		"setup.sh": configDir + "/setup.sh", "systemctl.sh": configDir + "/systemctl.sh", "kubelet.yaml": configDir + "/kubelet.yaml",
		"containerd.toml": "/etc/containerd/config.toml", "cni.json": "/etc/cni/net.d/10-lab.conflist",
	} {
		if files[path], err = render(name, v); err != nil {
			return err
		}
	}
	services := nodeServices(v, l.plan.ProxyMode)
	if v.Flannel {
		files[configDir+"/flannel.json"] = fmt.Sprintf(`{"Network": %q, "Backend": {"Type": "vxlan"}}`, c.PodCIDR)
		services = append(services, []string{flanneld, "--kube-subnet-mgr", "--ip-masq", "--iface=" + v.Address.String(),
			"--kubeconfig-file=" + configDir + "/admin.conf", "--net-config-path=" + configDir + "/flannel.json"})
	}
	if node == c.Nodes[0] {
		services = append(services, controlplane.Commands(v.Address, configDir, "/var/lib/etcd")...)
		for name, text := range cr.Files() {
			files[configDir+"/"+name] = text
		}
	}
	for _, argv := range services {
		// flanneld has no flag for the node's name.
		files[configDir+"/services/"+argv[0]] = "export NODE_NAME=" + node + "\nexec '" + strings.Join(argv, "' '") + "'\n"
	}
	// The site's /etc is a private copy of the host's, which may belong to a cluster of its own.
	if _, err := l.On(ctx, node, "rm", "-rf", configDir, "/etc/cni", "/etc/containerd"); err != nil {
		return err
	}
	if err := l.writeFiles(node, 0o600, files); err != nil {
		return fmt.Errorf("configuring node %s: %w", node, err)
	}
	_, err = l.On(ctx, node, "sh", configDir+"/setup.sh")
	return err
}

// nodeServices returns the command lines of every node.
func nodeServices(v values, proxyMode string) [][]string {
	return [][]string{
		{Containerd, "--log-level=warn"},
		{Kubelet, "--config=" + configDir + "/kubelet.yaml", "--kubeconfig=" + configDir + "/kubelet.conf", "--node-ip=" + v.Address.String(),
			// The kubelet counts a container that is created but not yet started as dead. With the default of 1, its garbage
			// collection may then remove the previous one, and the pod's status loses how that ended.
			"--maximum-dead-containers-per-container=2",
			"--housekeeping-interval=1m", "--v=2"},
		// The size of the conntrack table belongs to the whole machine.
		{Proxy, "--kubeconfig=" + configDir + "/admin.conf", "--proxy-mode=" + proxyMode, "--cluster-cidr=" + v.PodCIDR.String(),
			"--conntrack-max-per-core=0", "--oom-score-adj=0"},
	}
}

// startFlannel returns when flanneld has set up the node's network.
func (l *Lab) startFlannel(ctx context.Context, node string) error {
	if err := l.Systemctl(ctx, node, "start", flanneld); err != nil {
		return err
	}
	if err := Retry(ctx, func() error { _, err := l.On(ctx, node, "cat", "/run/flannel/subnet.env"); return err }); err != nil {
		return l.withLogs(err, node, flanneld)
	}
	return nil
}

// Systemctl starts, stops, restarts or kills services of a node. A service that is killed or exits is restarted after a second.
func (l *Lab) Systemctl(ctx context.Context, node, verb string, services ...string) error {
	_, err := l.On(ctx, node, append([]string{"systemctl", verb}, services...)...)
	return err
}

// Log returns the last lines of a service's log.
func (l *Lab) Log(node, service string, lines int) string {
	pattern := "/var/log/" + service + ".log"
	if service == Agent {
		pattern = "/var/log/pods/" + Namespace + "_drover-*/drover/*.log"
	}
	pattern, err := l.Path(node, pattern)
	if err != nil {
		return err.Error()
	}
	paths, _ := filepath.Glob(pattern) // the pattern is valid
	var text []byte
	for _, path := range paths {
		part, _ := os.ReadFile(path) // the kubelet may just have removed it
		text = append(text, part...)
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	if service == Agent {
		slices.Sort(all) // the lines of several containers, each beginning with its time
	}
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

func (l *Lab) withLogs(err error, node string, services ...string) error {
	for _, service := range services {
		err = fmt.Errorf("%w\nthe end of the log of %s on %s:\n%s", err, service, node, l.Log(node, service, 8))
	}
	return err
}
