package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drilllab"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/lab"
)

// The mesh: three servers, a plain node, and a client outside. Each has a disk of its own, which can be filled.
const (
	sites    = 4
	diskSize = 1536 << 20 // of each host, in bytes: standbys leave 1 GiB to others
)

// ground is the mesh on which faults are tried, one lab for all of them.
type ground struct {
	*drilllab.Mesh
	out     io.Writer
	drover  string
	redis   drilllab.Subject
	strict  bool              // with one server, which a backup can restore
	nat     map[string]string // see [drilllab.Options]
	freezer string
	clean   map[string]lab.Footprint // of each site without a pod
	used    map[string]seen          // by it and its agent then
}

func newGround(ctx context.Context, o options, out io.Writer) (*ground, error) {
	drover, err := filepath.Abs(o.drover)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(drover); err != nil {
		return nil, fmt.Errorf("%w: run make build", err)
	}
	g := &ground{out: out, drover: drover, freezer: freezerRoot(), strict: o.life > 0 && o.seed%3 == 0}
	if o.life > 0 && o.seed%4 == 0 {
		g.nat = map[string]string{"fra": lab.Home, "nyc": lab.CGNAT, "sin": lab.Cloud}
	}
	if g.redis, err = drilllab.Redis(ctx, g.say); err != nil {
		return nil, err
	}
	if err := g.up(ctx); err != nil {
		return nil, errors.Join(err, g.down(ctx))
	}
	return g, nil
}

// server returns a site whose node may do everything.
func (g *ground) server() string {
	if g.strict {
		return g.Sites()[sites-1].Name
	}
	return g.Sites()[0].Name
}

func (g *ground) say(line string) { fmt.Fprintln(g.out, "crash:", line) }

// up starts the lab, gives each site the image, and lets a pod go round once, so that all is there that the first one makes.
func (g *ground) up(ctx context.Context) error {
	begun := time.Now()
	var err error
	if g.Mesh, err = drilllab.Up(ctx, drilllab.Options{Sites: sites, Disk: diskSize, Executable: g.drover, Strict: g.strict, NAT: g.nat}); err != nil {
		return err
	}
	if err := g.LoadImages(ctx, g.redis, g.say); err != nil {
		return err
	}
	first := g.server()
	if _, err := g.Run(ctx, g.redis, first); err != nil {
		return err
	}
	for i := range g.Sites() {
		to := g.Sites()[(i+1)%sites].Name
		if _, err := g.Client(first).Migrate(ctx, podName, to, api.MoveOptions{}, silent{}); err != nil {
			return err
		}
	}
	if err := g.Client(first).RemovePod(ctx, podName); err != nil {
		return err
	}
	if err := task.Pause(ctx, time.Second); err != nil { // the last of it is removed in the background
		return err
	}
	g.clean, g.used = map[string]lab.Footprint{}, map[string]seen{}
	for _, s := range g.Sites() {
		if g.clean[s.Name], err = g.Footprint(ctx, s.Name); err != nil {
			return err
		}
		if g.used[s.Name], err = g.look(ctx, s.Name); err != nil {
			return err
		}
	}
	g.say(fmt.Sprintf("a mesh of %d sites is up after %.0f s", sites, time.Since(begun).Seconds()))
	return nil
}

func (g *ground) down(ctx context.Context) error {
	if g.Mesh == nil {
		return nil
	}
	return g.Down(ctx)
}

// renew begins with a new lab, as what is left of this one could spoil what follows.
func (g *ground) renew(ctx context.Context) error {
	g.say("beginning with a new mesh")
	if err := g.down(ctx); err != nil {
		return err
	}
	return g.up(ctx)
}

// leader is who leads the mesh. While the servers elect, it waits.
func (g *ground) leader(ctx context.Context) (name string, err error) {
	err = until(ctx, electWithin, func(ctx context.Context) error {
		name, err = g.leads(ctx)
		return err
	})
	return name, err
}

// leads is who leads the mesh, as most see it who answer.
func (g *ground) leads(ctx context.Context) (string, error) {
	votes, most := map[string]int{}, ""
	for _, s := range g.Sites() {
		status, err := g.status(ctx, s.Name)
		if err != nil || status.Leader == "" {
			continue
		}
		if votes[status.Leader]++; votes[status.Leader] > votes[most] {
			most = status.Leader
		}
	}
	if most == "" {
		return "", errors.New("nobody knows a leader")
	}
	return most, nil
}

func (g *ground) status(ctx context.Context, site string) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return g.Client(site).GetStatus(ctx)
}

// whole returns an error unless every agent knows a leader and sees all others alive.
func (g *ground) whole(ctx context.Context) error {
	for _, s := range g.Sites() {
		status, err := g.status(ctx, s.Name)
		if err != nil {
			return err
		}
		if status.Leader == "" || status.NodesAlive != sites {
			return fmt.Errorf("%s sees leader %q and %d nodes: %s", s.Name, status.Leader, status.NodesAlive, strings.Join(status.Problems, "; "))
		}
	}
	return nil
}

// leaks returns what sites have that they hadn't without a pod.
func (g *ground) leaks(ctx context.Context) (all []string, err error) {
	var looking sync.WaitGroup
	var mu sync.Mutex
	for _, s := range g.Sites() {
		looking.Go(func() {
			now, lookErr := g.Footprint(ctx, s.Name)
			uses, usesErr := g.look(ctx, s.Name)
			mu.Lock()
			defer mu.Unlock()
			if err = errors.Join(err, lookErr, usesErr); err != nil {
				return
			}
			for _, thing := range append(now.Beyond(g.clean[s.Name]), uses.beyond(g.used[s.Name])...) {
				all = append(all, s.Name+": "+thing)
			}
		})
	}
	looking.Wait()
	return all, err
}

// keepLogs copies the agents' logs of a case that failed to where the lab's end doesn't reach them.
func (g *ground) keepLogs(dir string, r result) {
	if dir == "" {
		return
	}
	dir = filepath.Join(dir, strings.ReplaceAll(r.Name, " ", ""))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		g.say(err.Error())
		return
	}
	for _, s := range g.Sites() {
		text, err := os.ReadFile(g.AgentLog(s.Name))
		if err == nil {
			text = append(text[:0:0], text[min(int64(len(text)), r.logs[s.Name]):]...)
			err = os.WriteFile(filepath.Join(dir, s.Name+".log"), text, 0o600)
		}
		if err != nil {
			g.say(err.Error())
		}
	}
}

// until waits for something that other processes do, and returns why it has not come.
func until(ctx context.Context, limit time.Duration, done func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := task.Poll(ctx, 50*time.Millisecond, done); err != nil {
		return fmt.Errorf("after %s: %w", limit, err)
	}
	return nil
}

// silent is a progress that nobody watches.
type silent struct{}

func (silent) Started(api.Move) {}
func (silent) Event(api.Event)  {}
