// Package drilllab makes the throw-away mesh on which drover drill run --lab and the crash tests run their drills.
package drilllab

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
)

// The links between the sites, while no fault changes them.
const (
	linkRate  = 200e6
	linkDelay = 5 * time.Millisecond
)

// namePrefix is followed by the ID of the process that owns the lab.
const namePrefix = "drill-pid-"

// Name returns the name of this process's lab. Each process has its own, so that drills can run side by side.
func Name() string { return namePrefix + strconv.Itoa(os.Getpid()) }

// Options describe a mesh.
type Options struct {
	Sites      int
	Disk       int64             // the size of each site's own disk; with 0 the sites share the host's
	Strict     bool              // the last site is the only server
	NAT        map[string]string // the kinds of routers, by site; see [lab.Host]
	Executable string            // drover; the default is this program
}

// Mesh is a lab whose nodes allow drills.
type Mesh struct {
	*lab.Lab

	mu      sync.Mutex
	clients map[string]*api.Client // by socket, which changes when a site reboots
}

// Up starts a mesh. It first removes the labs of processes that were killed.
func Up(ctx context.Context, o Options) (*Mesh, error) {
	if err := lab.Down(ctx, Name()); err != nil { // of an earlier process with the same ID
		return nil, fmt.Errorf("removing the lab of an earlier drill: %w", err)
	}
	hosts := map[string]lab.Host{}
	for _, name := range lab.SiteNames(o.Sites) {
		hosts[name] = lab.Host{Disk: o.Disk, NAT: o.NAT[name]}
	}
	overlay := state.VXLAN
	if len(o.NAT) > 0 {
		overlay = state.WireGuard
	}
	l, err := lab.Up(ctx, lab.Options{
		Name: Name(), Sites: o.Sites, Executable: o.Executable, Conditions: wan.Conditions{Rate: linkRate, Delay: linkDelay}, Hosts: hosts, Drills: true,
		Strict: o.Strict, Overlay: overlay,
	}, func(string) {})
	if err != nil {
		return nil, err
	}
	return &Mesh{Lab: l, clients: map[string]*api.Client{}}, nil
}

// Down removes the mesh, even if ctx has ended.
func (m *Mesh) Down(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.clients {
		c.Close()
	}
	return m.Lab.Down(ctx)
}

// Client returns a client of a site's agent. While the site has no power, its requests fail as unavailable.
func (m *Mesh) Client(site string) *api.Client {
	socket, err := m.Socket(site)
	if err != nil {
		socket = "/nonexistent/" + site
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clients[socket] == nil {
		m.clients[socket] = api.NewClient(socket)
	}
	return m.clients[socket]
}

// Place returns the mesh as a drill sees it. Probes connect from the lab's outside client.
func (m *Mesh) Place() drill.Place {
	return drill.Place{
		Home:  m.Sites()[0].Name,
		Agent: func(node string) drill.Agent { return m.Client(node) },
		Dial:  m.Dialer(lab.ClientSite),
		Lab:   m,
	}
}
