package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/transport"
)

// Ports of an agent on its site's address.
const (
	quicPort   = 7400
	gossipPort = 7946
)

// MetricsAddress is where each agent serves its metrics, on its own site's loopback.
const MetricsAddress = "127.0.0.1:9464"

// maxRestarts is how often an agent may crash before Up gives up.
const maxRestarts = 3

// agentConfig is where an agent finds its configuration in its site.
const agentConfig = "/etc/drover/agent.yaml"

// drillDir is the directory of drills in the site's /etc/drover.
const drillDir = "drills"

// configure makes the directories of all sites and, unless they are bare, the mesh's identities and
// the agents' configurations.
func (l *Lab) configure() error {
	var names []string
	for _, s := range l.plan.Sites {
		subs := []string{"etc", "lib"}
		if l.plan.Drills {
			subs = append(subs, "etc/"+drillDir)
		}
		for _, sub := range subs {
			mode := os.FileMode(0o755)
			if sub == "lib" { // drover agent reset refuses a state directory that others can read
				mode = 0o700
			}
			if err := errors.Join(os.MkdirAll(l.sitePath(s.Name, sub), 0o755), os.Chmod(l.sitePath(s.Name, sub), mode)); err != nil {
				return fmt.Errorf("creating the directories of site %s: %w", s.Name, err)
			}
		}
		if s.Agent {
			names = append(names, s.Name)
		}
	}
	if l.plan.Bare {
		return nil
	}
	mesh := filepath.Join(l.dir, "mesh")
	if err := transport.InitMesh(mesh, l.plan.Name, names); err != nil {
		return fmt.Errorf("creating the mesh's identities: %w", err)
	}
	for i, name := range names {
		if err := os.Rename(filepath.Join(mesh, name), l.sitePath(name, "etc", "identity")); err != nil {
			return fmt.Errorf("installing the identity of site %s: %w", name, err)
		}
		if l.isServer(i) { // a server, which needs the CA key for Secrets
			if err := os.Link(filepath.Join(mesh, "ca.key"), l.sitePath(name, "etc", "identity", "ca.key")); err != nil {
				return fmt.Errorf("installing the CA key at site %s: %w", name, err)
			}
		}
		config := l.agentYAML(i)
		if err := os.WriteFile(l.sitePath(name, "etc", "agent.yaml"), []byte(config), 0o600); err != nil {
			return fmt.Errorf("configuring site %s: %w", name, err)
		}
	}
	return nil
}

// isServer reports whether the site with that index is a server: one of the first three, or the last of a strict lab.
func (l *Lab) isServer(index int) bool {
	if l.plan.Strict {
		return index == len(l.Sites())-1
	}
	return index < 3
}

// agentYAML is the configuration file of the agent of the site with that index.
func (l *Lab) agentYAML(index int) string {
	sites := l.Sites()
	me := sites[index]
	var join, servers []string
	for i, s := range sites {
		if l.isServer(i) {
			servers = append(servers, s.Name)
		}
		if i != index {
			join = append(join, fmt.Sprintf("%q", fmt.Sprintf("%s:%d", s.NodeAddress(), gossipPort)))
		}
	}
	optional := l.natYAML(me)
	if l.plan.Drills {
		optional += "drill: /etc/drover/" + drillDir + "\n"
	}
	if l.plan.PodCIDR6.IsValid() {
		optional += "podCIDR6: " + l.plan.PodCIDR6.String() + "\n"
	}
	if !l.plan.NoMetrics {
		optional += "metrics: {listen: " + MetricsAddress + "}\ndrills: {enabled: true}\n"
	}
	if l.plan.Strict && l.isServer(index) {
		optional += "trust: strict\n"
	}
	if l.plan.Lease != 0 {
		optional += "lease: " + l.plan.Lease.String() + "\n"
	}
	if l.plan.BGP {
		optional += l.bgpYAML()
	}
	return optional + fmt.Sprintf(`node: %s
site: %[1]s
address: %s:%d
gossip: %[2]s:%[4]d
join: [%s]
servers: [%s]
podCIDR: %s
overlay: {backend: %s}
identity: /etc/drover/identity
stateDir: /var/lib/drover
runDir: /run/drover
cgroupParent: /pods
log: {level: debug, format: text}
`, me.Name, me.NodeAddress(), quicPort, gossipPort, strings.Join(join, ", "), strings.Join(servers, ", "), l.plan.PodCIDR, l.plan.Overlay)
}

// startAtOnce is how many agents start together. The others follow one by one: unlike real hosts, they share a few cores.
const startAtOnce = 12

// startAgents starts all agents and waits until each is ready.
func (l *Lab) startAgents(ctx context.Context, o Options, progress func(string)) error {
	sites := slices.Clone(l.Sites())
	if !l.isServer(0) && len(sites) > startAtOnce {
		slices.Reverse(sites)
	}
	for i, s := range sites {
		if i >= startAtOnce {
			joined := func(ctx context.Context, l *Lab, site string) error { return l.agentSees(ctx, site, i) }
			if err := l.awaitAgent(ctx, joined, sites[i-1].Name); err != nil {
				return err
			}
			progress(fmt.Sprintf("%d of %d agents have joined", i, len(sites)))
		}
		if err := l.KeepAgent(ctx, s.Name, true); err != nil {
			return err
		}
	}
	for _, s := range l.Sites() {
		if err := l.awaitAgent(ctx, o.Ready, s.Name); err != nil {
			return err
		}
		progress(fmt.Sprintf("agent %s is ready", s.Name))
	}
	return nil
}

func (l *Lab) awaitAgent(ctx context.Context, ready func(context.Context, *Lab, string) error, site string) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("the agent of site %s: %w; the end of its log:\n%s", site, err, tail(l.AgentLog(site)))
		}
	}()
	pause := time.Duration(max(5, len(l.Sites()))) * 10 * time.Millisecond // each attempt reads all of /proc
	for {
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := ready(attempt, l, site)
		cancel()
		if err == nil {
			return nil
		}
		status, statusErr := l.Agent(ctx, site)
		switch {
		case statusErr != nil:
			return errors.Join(err, statusErr)
		case !status.Keep && !status.Running:
			return fmt.Errorf("ended and is not restarted (%s)", status.LastExit)
		case status.Restarts >= maxRestarts:
			return fmt.Errorf("crashed %d times (%s)", status.Restarts, status.LastExit)
		}
		if late := task.Pause(ctx, pause); late != nil {
			return fmt.Errorf("isn't ready: %w: %s", late, err.Error()) // an API error's advice is for real hosts
		}
	}
}

// agentReady asks the agent whether it is part of a whole mesh.
func agentReady(ctx context.Context, l *Lab, site string) error {
	return l.agentSees(ctx, site, len(l.Sites()))
}

func (l *Lab) agentSees(ctx context.Context, site string, nodes int) error {
	socket, err := l.Socket(site)
	if err != nil {
		return err
	}
	client := api.NewClient(socket)
	defer client.Close()
	status, err := client.GetStatus(ctx)
	if err != nil {
		return err
	}
	if status.Leader == "" {
		return errors.New("the mesh has no leader yet")
	}
	if status.NodesKnown < nodes {
		return fmt.Errorf("it sees %d of %d nodes", status.NodesKnown, nodes)
	}
	if l.plan.Strict && status.Trust != api.TrustStrict {
		return errors.New("the mesh is not strict yet")
	}
	if status.UpgradeAvailable { // a new mesh raises its level as soon as all nodes have registered
		return errors.New("the mesh has not raised its feature level yet")
	}
	return nil
}

func agentRuns(ctx context.Context, l *Lab, site string) error {
	status, err := l.Agent(ctx, site)
	if err == nil && !status.Running {
		err = errors.New("it is not running")
	}
	return err
}

// Path is where the host finds a path of a site's own file system, as long as the site lives.
func (l *Lab) Path(site, path string) (string, error) {
	init, err := l.init(site)
	if err != nil {
		return "", err
	}
	return filepath.Join(fmt.Sprintf("/proc/%d/root", init), path), nil
}

// Socket is where the host reaches the API of a site's agent.
func (l *Lab) Socket(site string) (string, error) {
	return l.Path(site, "/run/drover/agent.sock")
}

// tail returns the last lines of a log, for people.
func tail(path string) string {
	const most = 2000 // bytes
	f, err := os.Open(path)
	if err != nil {
		return "(no log: " + err.Error() + ")"
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > most {
		_, _ = f.Seek(-most, io.SeekEnd)
	}
	text, _ := io.ReadAll(io.LimitReader(f, most))
	return strings.TrimSpace(string(text))
}
