package kubelab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/drover-mesh/drover/test/lab"
)

// Where drover is installed.
const (
	Namespace = "drover-system"
	NodeCLI   = "/var/lib/drover/bin/drover" // drover on a node
)

// What make kubernetes builds beside drover.
const (
	imageFile  = "drover-image.tar"
	chartFile  = "drover-chart.tgz"
	pluginFile = "kubectl-drover"
)

func (p *plan) checkBuild() error {
	for _, name := range []string{imageFile, chartFile, pluginFile} {
		if _, err := os.Stat(filepath.Join(p.Bin, name)); err != nil {
			return fmt.Errorf("%s is not in %s, so drover can't be installed on the clusters: run make kubernetes in drover's source tree, and use its bin/drover", name, p.Bin)
		}
	}
	return nil
}

// install puts drover on all clusters and plain hosts, and makes one mesh of them.
func (l *Lab) install(ctx context.Context, progress func(string)) error {
	image, err := os.ReadFile(filepath.Join(l.plan.Bin, imageFile))
	if err != nil {
		return err
	}
	if err := l.Import(ctx, image); err != nil {
		return err
	}
	progress("drover's image is on all nodes")
	first := l.plan.Clusters[0]
	for _, c := range l.plan.Clusters {
		if err := l.HelmInstall(ctx, c.Name, fmt.Sprint("--set=mesh.create=", c.Name == first.Name)); err != nil {
			return err
		}
		progress(fmt.Sprintf("cluster %s: the Helm chart is installed", c.Name))
	}
	for _, c := range l.plan.Clusters {
		if c.Name != first.Name {
			_, err = l.Kubectl(ctx, c.Name, "drover", "join", "--mesh-context", first.Name)
		}
		if err == nil {
			err = l.AwaitAgents(ctx, c.Name)
		}
		if err != nil {
			return fmt.Errorf("cluster %s did not join the mesh: %w\nthe end of the log of drover on %s:\n%s", c.Name, err, c.Nodes[0], l.Log(c.Nodes[0], Agent, 20))
		}
		progress(fmt.Sprintf("cluster %s is in the mesh", c.Name))
	}
	for _, host := range l.PlainHosts() {
		if err := l.joinHost(ctx, host, first.Nodes[0]); err != nil {
			return err
		}
		progress(fmt.Sprintf("plain host %s is in the mesh", host))
	}
	return nil
}

// HelmInstall installs or upgrades drover's chart on a cluster, with further arguments for Helm.
func (l *Lab) HelmInstall(ctx context.Context, cluster string, args ...string) error {
	c, err := l.Cluster(cluster)
	if err != nil {
		return err
	}
	argv := []string{"helm", "upgrade", "--install", "drover", filepath.Join(l.plan.Bin, chartFile), "--namespace", Namespace, "--create-namespace",
		"--set=cluster.name=" + c.Name, fmt.Sprintf("--set=cluster.podCIDRs={%s}", c.PodCIDR), "--set=agent.metrics.listen=" + lab.MetricsAddress,
		"--set=agent.drills.enabled=true"}
	if l.plan.OneServer {
		argv = append(argv, "--set=mesh.servers=1")
	}
	if l.plan.OneNetwork {
		argv = append(argv, fmt.Sprint("--set=cluster.movableCIDR=", l.plan.movableCIDR(c.Name)))
	}
	if l.plan.Drills {
		argv = append(argv, "--set=agent.drill=/etc/drover/drills", "--set=agent.log.level=debug")
	}
	argv = append(argv, args...)
	_, err = output(l.Admin(ctx, cluster, argv...), nil, cluster, argv)
	return err
}

// AwaitAgents waits until drover's DaemonSet is ready on all nodes of a cluster.
func (l *Lab) AwaitAgents(ctx context.Context, cluster string) error {
	_, err := l.Kubectl(ctx, cluster, "rollout", "status", "--namespace", Namespace, "daemonset/drover")
	return err
}

// joinHost adds a plain host to the mesh, with a token from a node.
func (l *Lab) joinHost(ctx context.Context, host, node string) error {
	text, err := l.On(ctx, node, NodeCLI, "mesh", "token", "create", "--output=json")
	if err != nil {
		return err
	}
	var created struct{ Token string }
	if err := json.Unmarshal([]byte(text), &created); err != nil {
		return fmt.Errorf("reading the join token: %w", err)
	}
	site, err := l.Site(node)
	if err != nil {
		return err
	}
	argv := []string{"drover", "mesh", "join", site.Address.String(), "--token-file=-", "--no-start"}
	if _, err := output(l.Exec(ctx, host, argv...), strings.NewReader(created.Token), host, argv); err != nil {
		return err
	}
	if _, err := l.On(ctx, host, "sh", "-c", "echo 'metrics: {listen: "+lab.MetricsAddress+"}\ndrills: {enabled: true}' >>/etc/drover/agent.yaml"); err != nil {
		return err
	}
	return l.StartAgent(ctx, host)
}
