// Package kubelab runs real Kubernetes clusters in the sites of a lab, and installs drover on them as a user would.
//
// Each node runs containerd, the kubelet and kube-proxy; the first node of a cluster also runs its control plane. The clusters
// don't route each other's pod networks. kubectl and Helm run on the lab's outside host. All of it lives inside the sites, so
// taking the lab down removes it.
package kubelab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/test/lab"
)

// planFile is in the lab's directory once the clusters are up.
const planFile = "kubernetes.json"

// ErrNoClusters is returned for a lab that was started without Kubernetes.
var ErrNoClusters = errors.New("it has no Kubernetes clusters")

// Cluster is one Kubernetes cluster. Its JSON names are stable.
type Cluster struct {
	Name    string       `json:"name"`
	Nodes   []string     `json:"nodes"` // names of sites; the first runs the control plane
	PodCIDR netip.Prefix `json:"pod_cidr"`
}

type plan struct {
	Clusters   []Cluster `json:"clusters"`
	Tools      string    `json:"tools"`
	Bin        string    `json:"bin"` // directory of drover and what make kubernetes builds
	Containerd string    `json:"containerd"`
	ProxyMode  string    `json:"proxy_mode"`
	CNI        string    `json:"cni"`
	OneNetwork bool      `json:"one_network"`
	OneServer  bool      `json:"one_server"`
	Drills     bool      `json:"drills"`
}

// Lab is a lab with Kubernetes clusters.
type Lab struct {
	*lab.Lab
	plan plan

	mu      sync.Mutex
	clients map[string]*http.Client // by node
}

// Open returns the running lab of that name.
func Open(name string) (*Lab, error) {
	sites, err := lab.Open(name)
	if err != nil {
		return nil, err
	}
	l := &Lab{Lab: sites}
	text, err := os.ReadFile(filepath.Join(l.Dir(), planFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("lab %q: %w; unless it is still starting, run drover lab down --name %[1]s, then drover lab up --name %[1]s --kubernetes", name, ErrNoClusters)
	}
	if err == nil {
		err = json.Unmarshal(text, &l.plan)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the clusters of lab %q: %w", name, err)
	}
	return l, nil
}

func (l *Lab) save() error {
	text, err := json.MarshalIndent(l.plan, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(l.Dir(), planFile), text, 0o600)
}

// Clusters returns the lab's clusters.
func (l *Lab) Clusters() []Cluster { return slices.Clone(l.plan.Clusters) }

// Cluster returns the cluster of that name.
func (l *Lab) Cluster(name string) (Cluster, error) {
	var names []string
	for _, c := range l.plan.Clusters {
		if c.Name == name {
			return c, nil
		}
		names = append(names, c.Name)
	}
	return Cluster{}, fmt.Errorf("lab %q has no cluster %q: want one of %v", l.Name(), name, names)
}

// Nodes returns the nodes of all clusters.
func (l *Lab) Nodes() []string {
	var nodes []string
	for _, c := range l.plan.Clusters {
		nodes = append(nodes, c.Nodes...)
	}
	return nodes
}

// PlainHosts returns the sites that belong to no cluster.
func (l *Lab) PlainHosts() []string {
	var hosts []string
	for _, s := range l.Sites() {
		if !slices.Contains(l.Nodes(), s.Name) {
			hosts = append(hosts, s.Name)
		}
	}
	return hosts
}

// AdminCommand wraps argv so that, on the outside host, it finds kubectl, Helm and drover's plugin, and a kubeconfig with a
// context for each cluster. The given cluster is the current context.
func (l *Lab) AdminCommand(cluster string, argv ...string) []string {
	path := strings.Join([]string{l.plan.Bin, filepath.Join(l.plan.Tools, "conda/bin"), systemPath}, ":")
	return append([]string{"env", "HOME=" + adminHome, "KUBECONFIG=" + adminKubeconfig(cluster), "PATH=" + path, "NO_PROXY=*"}, argv...)
}

// Admin returns a command, such as kubectl or helm, that runs as the administrator of a cluster.
func (l *Lab) Admin(ctx context.Context, cluster string, argv ...string) *exec.Cmd {
	return l.Exec(ctx, lab.ClientSite, l.AdminCommand(cluster, argv...)...)
}

// Kubectl runs kubectl and returns its standard output. The error holds its standard error.
func (l *Lab) Kubectl(ctx context.Context, cluster string, args ...string) (string, error) {
	return l.kubectl(ctx, cluster, nil, args...)
}

// Apply runs kubectl apply on YAML documents, with further arguments such as --namespace.
func (l *Lab) Apply(ctx context.Context, cluster, manifest string, args ...string) error {
	// Strict validation by the API server would make kubectl download the OpenAPI schema first.
	_, err := l.kubectl(ctx, cluster, strings.NewReader(manifest), append([]string{"apply", "--validate=false", "--filename=-"}, args...)...)
	return err
}

func (l *Lab) kubectl(ctx context.Context, cluster string, stdin io.Reader, args ...string) (string, error) {
	argv := append([]string{"kubectl"}, args...)
	return output(l.Admin(ctx, cluster, argv...), stdin, cluster, argv)
}

// On runs a command in a site and returns its standard output. The error holds its standard error.
func (l *Lab) On(ctx context.Context, site string, argv ...string) (string, error) {
	return output(l.Exec(ctx, site, argv...), nil, site, argv)
}

func output(cmd *exec.Cmd, stdin io.Reader, where string, argv []string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s: %s: %w: %s", where, strings.Join(argv, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.String(), nil
}

// writeFiles writes files into a site, by their paths there.
func (l *Lab) writeFiles(site string, mode os.FileMode, files map[string]string) error {
	root, err := l.Path(site, "/")
	if err != nil {
		return err
	}
	for name, content := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, []byte(content), mode); err != nil {
			return err
		}
	}
	return nil
}

// Retry calls try until it succeeds or ctx ends, and then returns its last complete error.
func Retry(ctx context.Context, try func() error) error {
	var last error
	for pause := 100 * time.Millisecond; ; pause = min(pause*3/2, time.Second) {
		err := try()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), last)
		case <-time.After(pause):
		}
	}
}
