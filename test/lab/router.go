package lab

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/wan"
)

// The device of a site on the WAN.
const (
	wanDevice = "wan0"
	wanMTU    = 1500
)

// RunRouter is the process that carries packets between the sites of the lab in dir, until SIGTERM.
func RunRouter(ctx context.Context, dir string, log *slog.Logger) error {
	if err := closeInherited(); err != nil {
		return err
	}
	signal.Ignore(syscall.SIGINT, syscall.SIGHUP)
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	l, err := openDir(dir)
	if err != nil {
		return err
	}
	var sites []wan.Site
	routers := natRouters{}
	for i, s := range l.plan.Sites {
		site := wan.Site{Name: s.Name, Device: -1} // it shares another's router
		if s.NAT == "" {
			site, err = l.connect(s, i == 0)
		} else if i == 0 && s.NAT == Cloud {
			site, err = routers.open(s, l.plan.PodCIDR, l.plan.Conditions.MTU)
		} else if slices.Contains(NATKinds(), s.NAT) {
			site, err = routers.open(s, netip.Prefix{}, l.plan.Conditions.MTU)
		}
		if err != nil {
			for _, opened := range sites {
				unix.Close(opened.Device) //nolint:errcheck // the process ends
			}
			return err
		}
		sites = append(sites, site)
	}
	for _, s := range l.plan.Sites {
		if s.NAT != "" {
			if err := l.plugLAN(routers, s, true); err != nil {
				return fmt.Errorf("connecting site %s to its router: %w", s.Name, err)
			}
		}
	}
	router, err := wan.NewRouter(wan.Config{Conditions: l.plan.Conditions, Seed: l.plan.Seed, Ethernet: l.plan.ethernet(), Log: log}, sites)
	if err != nil {
		return err
	}
	// The name appears only when it is listened on.
	socket := filepath.Join(dir, "wan.sock")
	listener, err := net.Listen("unix", socket+".new")
	if err != nil {
		return errors.Join(fmt.Errorf("listening for commands: %w", err), router.Close())
	}
	if err := os.Rename(socket+".new", socket); err != nil {
		return errors.Join(err, listener.Close(), router.Close())
	}
	mux := http.NewServeMux()
	mux.Handle("/", router.Handler())
	forSite := func(pattern string, do func(Site, *http.Request) error) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			s, err := l.Site(r.URL.Query().Get("site"))
			if err == nil {
				err = do(s, r)
			}
			if err != nil {
				http.Error(w, err.Error(), http.StatusUnprocessableEntity)
			}
		})
	}
	forSite("PUT /plug", func(s Site, r *http.Request) error {
		if s.NAT != "" {
			return l.plugLAN(routers, s, r.URL.Query().Get("on") == "true")
		}
		return l.plug(router, s, r.URL.Query().Get("on") == "true")
	})
	for command, do := range map[string]func(*natRouter) error{"flush": (*natRouter).flush, "renumber": (*natRouter).renumber} {
		forSite("PUT /nat/"+command, func(s Site, _ *http.Request) error {
			r, err := routers.of(s)
			if err != nil {
				return err
			}
			return do(r)
		})
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	return errors.Join(task.ServeHTTP(ctx, server, listener, 0), router.Close())
}

// plug connects a site that has started anew, or takes it off the network.
func (l *Lab) plug(router *wan.Router, s Site, on bool) error {
	if !on {
		return router.Plug(s.Name, -1)
	}
	site, err := l.connect(s, false) // its prefixes stay as they are
	if err != nil {
		return err
	}
	return router.Plug(s.Name, site.Device)
}

// connect makes the site's device. The outside host sends what is for pods to its gateway, the first
// site, and the WAN is the wire between them; sites never do that, they route pods by themselves.
func (l *Lab) connect(s Site, gateway bool) (wan.Site, error) {
	init, err := l.init(s.Name)
	if err != nil {
		return wan.Site{}, err
	}
	own := []netip.Prefix{netip.PrefixFrom(s.Address, 32), netip.PrefixFrom(s.Address6, 128)}
	device := wan.Device{
		NetNS: fmt.Sprintf("/proc/%d/ns/net", init), Name: wanDevice, MTU: wanMTU, Addresses: own,
		Routes: wanRoutes(),
	}
	if l.plan.ethernet() {
		device.MAC = append(net.HardwareAddr{0x02, 0}, s.Address.AsSlice()...) // administered locally
	}
	if !s.Agent {
		device.Routes = append(device.Routes, l.plan.routesToPods()...)
	}
	tun, err := wan.OpenDevice(device)
	if err != nil {
		return wan.Site{}, fmt.Errorf("connecting site %s: %w", s.Name, err)
	}
	prefixes := own
	if gateway {
		prefixes = append(prefixes, l.plan.podCIDRs()...)
	}
	return wan.Site{Name: s.Name, Prefixes: prefixes, Device: tun}, nil
}

func wanRoutes() []wan.Route {
	return []wan.Route{{To: netip.MustParsePrefix("10.77.0.0/16")}, {To: netip.MustParsePrefix("fd00:77::/32")}}
}

// ethernet says whether the sites share one, which the overlay routed needs. So does BGP: only there does a next hop count.
func (p plan) ethernet() bool { return p.Overlay == state.Routed || p.BGP }

// routesToPods are those of the outside host.
func (p plan) routesToPods() (all []wan.Route) {
	for _, pods := range p.podCIDRs() {
		r := wan.Route{To: pods}
		if gateway := p.Sites[0]; p.ethernet() && pods.Addr().Is4() {
			r.Via = gateway.Address
		} else if p.ethernet() {
			r.Via = gateway.Address6
		}
		all = append(all, r)
	}
	return all
}
