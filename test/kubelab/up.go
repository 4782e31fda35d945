package kubelab

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/test/internal/controlplane"
	"github.com/drover-mesh/drover/test/lab"
)

// adminHome is the administrator's home directory on the outside host.
const adminHome = "/run/admin"

func adminKubeconfig(cluster string) string { return adminHome + "/" + cluster + ".conf" }

// Up starts a lab with clusters, and returns when they run pods and drover is installed. A lab of that name that is already up is
// returned as it is. When Up fails or ctx ends, it leaves nothing.
func Up(ctx context.Context, o Options, progress func(string)) (*Lab, error) {
	p, err := o.plan()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, o.timeout(), fmt.Errorf("it took more than %v", o.timeout()))
	defer cancel()
	sites := o.Lab
	sites.Bare = true
	running, err := Open(cmp.Or(sites.Name, "lab"))
	switch {
	case err == nil:
		_, err = lab.Up(ctx, sites, progress) // checks that it is whole
		return running, err
	case errors.Is(err, ErrNoClusters):
		return nil, err
	}
	if err := p.locate(sites.Executable); err != nil {
		return nil, err
	}
	if !o.Lab.Bare {
		if err := p.checkBuild(); err != nil {
			return nil, err
		}
	}
	l := &Lab{plan: p}
	if l.Lab, err = lab.Up(ctx, sites, progress); err != nil {
		return nil, err
	}
	if err := l.build(ctx, o, serialize(progress)); err != nil {
		err = fmt.Errorf("lab %q didn't come up: %w", l.Name(), err)
		progress("removing what was started")
		down, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
		defer cancel()
		return nil, errors.Join(err, l.Down(down))
	}
	return l, nil
}

func serialize(progress func(string)) func(string) {
	var mu sync.Mutex
	return func(line string) {
		mu.Lock()
		defer mu.Unlock()
		progress(line)
	}
}

func (l *Lab) build(ctx context.Context, o Options, progress func(string)) error {
	var credentials []*controlplane.Credentials
	for _, c := range l.plan.Clusters {
		site, err := l.Site(c.Nodes[0])
		if err != nil {
			return err
		}
		cr, err := controlplane.NewCredentials(c.Name, site.Address, c.Nodes...)
		if err != nil {
			return err
		}
		credentials = append(credentials, cr)
	}
	for _, c := range l.plan.Clusters {
		if err := l.writeFiles(lab.ClientSite, 0o600, map[string]string{adminKubeconfig(c.Name): controlplane.AdminConfig(c.Name, credentials...)}); err != nil {
			return err
		}
	}
	images := sync.OnceValues(func() ([]byte, error) { return l.systemImages(ctx) })
	group, groupCtx := errgroup.WithContext(ctx)
	for i, c := range l.plan.Clusters {
		group.Go(func() error {
			if err := l.startCluster(groupCtx, c, credentials[i], images, progress); err != nil {
				return fmt.Errorf("cluster %s: %w", c.Name, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if !o.Lab.Bare {
		if err := l.install(ctx, progress); err != nil {
			return err
		}
	}
	return l.save()
}

func (l *Lab) startCluster(ctx context.Context, c Cluster, cr *controlplane.Credentials, images func() ([]byte, error), progress func(string)) error {
	for _, node := range c.Nodes {
		if err := l.prepareNode(ctx, c, node, cr); err != nil {
			return err
		}
	}
	first := c.Nodes[0]
	if err := l.Systemctl(ctx, first, "start", Etcd, APIServer); err != nil {
		return err
	}
	archive, err := images()
	if err != nil {
		return err
	}
	for _, node := range c.Nodes {
		if err := l.Systemctl(ctx, node, "start", Containerd); err != nil {
			return err
		}
		if err := Retry(ctx, func() error { return l.importOn(ctx, node, bytes.NewReader(archive)) }); err != nil {
			return l.withLogs(err, node, Containerd)
		}
	}
	if err := Retry(ctx, func() error { _, err := l.Get(ctx, c.Name, "/readyz"); return err }); err != nil {
		return l.withLogs(err, first, Etcd, APIServer)
	}
	progress(fmt.Sprintf("cluster %s: the API server is up at %s", c.Name, cr.Server))
	if err := l.Systemctl(ctx, first, "start", ControllerManager, Scheduler); err != nil {
		return err
	}
	objects, err := render("cluster.yaml", clusterValues(c))
	if err != nil {
		return err
	}
	if err := Retry(ctx, func() error { return l.Apply(ctx, c.Name, objects) }); err != nil {
		return err
	}
	for _, node := range c.Nodes {
		if l.plan.CNI == flannel {
			if err := l.startFlannel(ctx, node); err != nil {
				return err
			}
		}
		if err := l.Systemctl(ctx, node, "start", Kubelet, Proxy); err != nil {
			return err
		}
	}
	for _, wait := range [][]string{
		{"wait", "--for=condition=Ready", "nodes", "--all", "--timeout=1h"},
		{"rollout", "status", "--namespace=kube-system", "deployment/coredns"},
	} {
		if _, err := l.Kubectl(ctx, c.Name, wait...); err != nil {
			return l.withLogs(errors.Join(context.Cause(ctx), err), first, Containerd, Kubelet, Proxy)
		}
	}
	progress(fmt.Sprintf("cluster %s is ready: nodes %s, pods in %s", c.Name, strings.Join(c.Nodes, ", "), c.PodCIDR))
	return nil
}
