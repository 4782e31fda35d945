package kubelab

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/drover-mesh/drover/test/internal/controlplane"
	"github.com/drover-mesh/drover/test/lab"
)

// All clusters use the same Service network.
const (
	serviceCIDR = controlplane.ServiceCIDR
	dnsService  = "10.96.0.10"
)

// maxClusters is how many default pod networks there are, from 10.244.0.0/16 on.
const maxClusters = 12

// With one network, the clusters' movable pods get 10.246.0.0/16 and the networks after it.
const (
	firstMovable          = 246
	maxOneNetworkClusters = 256 - firstMovable
)

// The pod networks.
const (
	ptp     = "ptp"
	flannel = "flannel"
)

var validClusterName = regexp.MustCompile(`^[a-z]([a-z0-9-]{0,30}[a-z0-9])?$`)

// Options describe a lab with clusters.
type Options struct {
	// Lab describes the sites. With Bare, drover is not installed. Timeout defaults to five minutes.
	Lab lab.Options
	// Clusters defaults to east (ams, nyc) and west (fra), as far as those sites exist. Other sites are plain hosts of the
	// same mesh. The pod networks default to 10.244.0.0/16, 10.245.0.0/16 and so on.
	Clusters   []Cluster
	Containerd string // "2" (default) or "1.7"
	ProxyMode  string // "nftables" (default) or "iptables"
	CNI        string // "ptp" (default), or "flannel" for a bridge and flanneld
	// OneNetwork gives all clusters the pod network 10.244.0.0/16, as default installs have. Their movable pods get
	// 10.246.0.0/16, 10.247.0.0/16 and so on.
	OneNetwork bool
	// OneServer makes only the first node that joins a server of the mesh.
	OneServer bool
}

// Validate reports the first mistake in the options. It does not look at the host.
func (o Options) Validate() error {
	_, err := o.plan()
	return err
}

func (o Options) timeout() time.Duration { return cmp.Or(o.Lab.Timeout, 5*time.Minute) }

func (o Options) plan() (plan, error) {
	p := plan{
		Clusters: slices.Clone(o.Clusters), Containerd: cmp.Or(o.Containerd, "2"), ProxyMode: cmp.Or(o.ProxyMode, "nftables"),
		CNI: cmp.Or(o.CNI, ptp), OneNetwork: o.OneNetwork, OneServer: o.OneServer, Drills: o.Lab.Drills,
	}
	if p.CNI != ptp && p.CNI != flannel {
		return p, fmt.Errorf("CNI %q: want ptp or flannel", p.CNI)
	}
	if p.Containerd != "2" && p.Containerd != "1.7" {
		return p, fmt.Errorf("containerd %q: want 2 or 1.7", p.Containerd)
	}
	if p.ProxyMode != "nftables" && p.ProxyMode != "iptables" {
		return p, fmt.Errorf("proxy mode %q: want nftables or iptables", p.ProxyMode)
	}
	sites := lab.SiteNames(cmp.Or(o.Lab.Sites, 3))
	if len(p.Clusters) == 0 {
		p.Clusters = DefaultClusters(len(sites))
	}
	if err := p.assignNetworks(); err != nil {
		return p, err
	}
	clusterOf, named := map[string]string{}, map[string]bool{}
	for _, c := range p.Clusters {
		if err := c.check(); err != nil {
			return p, fmt.Errorf("cluster %q: %w", c.Name, err)
		}
		if named[c.Name] {
			return p, fmt.Errorf("cluster %q is given twice", c.Name)
		}
		named[c.Name] = true
		for _, node := range c.Nodes {
			if !slices.Contains(sites, node) {
				return p, fmt.Errorf("cluster %q: no site %q: want one of %v", c.Name, node, sites)
			}
			if other, taken := clusterOf[node]; taken {
				return p, fmt.Errorf("cluster %q: site %s is already a node of %s", c.Name, node, other)
			}
			clusterOf[node] = c.Name
		}
	}
	return p, nil
}

// assignNetworks gives a pod network to each cluster that has none.
func (p *plan) assignNetworks() error {
	limit, step := maxClusters, 1
	if p.OneNetwork {
		limit, step = maxOneNetworkClusters, 0
	}
	if len(p.Clusters) > limit {
		return fmt.Errorf("%d clusters: want at most %d", len(p.Clusters), limit)
	}
	for i, c := range p.Clusters {
		if !c.PodCIDR.IsValid() {
			p.Clusters[i].PodCIDR = network(244 + i*step)
		} else if p.OneNetwork {
			return fmt.Errorf("cluster %q: it can't have its own pod network if all clusters have one network", c.Name)
		}
	}
	return nil
}

// network returns 10.N.0.0/16.
func network(n int) netip.Prefix { return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(n)}), 16) }

// movableCIDR returns the network of a cluster's movable pods, for a lab with one network.
func (p *plan) movableCIDR(cluster string) netip.Prefix {
	return network(firstMovable + slices.IndexFunc(p.Clusters, func(c Cluster) bool { return c.Name == cluster }))
}

func (c Cluster) check() error {
	switch {
	case !validClusterName.MatchString(c.Name):
		return errors.New("want a name of at most 32 of a-z, 0-9 and '-' that begins with a letter")
	case len(c.Nodes) == 0:
		return errors.New("it has no nodes")
	case !c.PodCIDR.Addr().Is4() || c.PodCIDR.Bits() != 16 || c.PodCIDR != c.PodCIDR.Masked():
		return fmt.Errorf("pod network %s: want an IPv4 /16, such as 10.244.0.0/16", c.PodCIDR)
	case slices.Contains([]string{"10.77.0.0/16", serviceCIDR}, c.PodCIDR.String()):
		return fmt.Errorf("pod network %s is taken by the lab's sites or Services", c.PodCIDR)
	}
	return nil
}

// DefaultClusters returns the clusters of a lab with that many sites.
func DefaultClusters(sites int) []Cluster {
	names := lab.SiteNames(max(sites, 1))
	clusters := []Cluster{{Name: "east", Nodes: []string{names[0]}}}
	if len(names) > 1 {
		clusters = append(clusters, Cluster{Name: "west", Nodes: []string{names[1]}})
	}
	if len(names) > 2 {
		clusters[0].Nodes = append(clusters[0].Nodes, names[2])
	}
	return clusters
}

// subnet returns the /24 from which a node's pods get their addresses.
func (c Cluster) subnet(node string) netip.Prefix {
	address := c.PodCIDR.Addr().As4()
	address[2] = byte(slices.Index(c.Nodes, node) + 1)
	return netip.PrefixFrom(netip.AddrFrom4(address), 24)
}

// locate finds drover's build and the programs that configs/deps.sh has fetched.
func (p *plan) locate(executable string) (err error) {
	if executable == "" {
		if executable, err = os.Executable(); err != nil {
			return fmt.Errorf("finding this program: %w", err)
		}
	}
	tools := cmp.Or(os.Getenv("TOOLS"), filepath.Join(cmp.Or(os.Getenv("XDG_CACHE_HOME"), filepath.Join(cmp.Or(os.Getenv("HOME"), "/root"), ".cache")), "drover/tools"))
	if p.Tools, err = filepath.Abs(filepath.Join(tools, "kubernetes")); err != nil {
		return err
	}
	if p.Bin, err = filepath.Abs(filepath.Dir(executable)); err != nil {
		return err
	}
	if _, err := os.Stat(p.flanneld()); err != nil && p.CNI == flannel {
		return fmt.Errorf("flanneld is missing (%s): in drover's source tree, run configs/deps.sh pod-network", p.flanneld())
	}
	for _, program := range append(p.programs(), p.busybox(), p.coreDNS(), filepath.Join(p.Tools, "conda/bin/helm")) {
		if _, err := os.Stat(program); err != nil {
			return fmt.Errorf("a program of the clusters is missing (%s): in drover's source tree, run configs/deps.sh kubernetes %s", program, p.Containerd)
		}
	}
	return nil
}

// programs are what a node has in /usr/local/bin.
func (p *plan) programs() []string {
	all := []string{filepath.Join(p.Tools, "etcd/usr/bin/etcd")}
	for _, name := range []string{"containerd", "containerd-shim-runc-v2", "ctr"} {
		all = append(all, filepath.Join(p.Tools, "containerd-"+p.Containerd, "usr/bin", name))
	}
	for _, name := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet", "kubectl"} {
		all = append(all, filepath.Join(p.Tools, "conda/bin", name))
	}
	if p.CNI == flannel {
		all = append(all, p.flanneld())
	}
	return all
}

func (p *plan) flanneld() string { return filepath.Join(p.Tools, "pod-network", flanneld) }
func (p *plan) busybox() string  { return filepath.Join(p.Tools, "busybox/usr/bin/busybox") }
func (p *plan) coreDNS() string  { return filepath.Join(p.Tools, "conda/bin/coredns") }
