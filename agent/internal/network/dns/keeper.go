package dns

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	restartInterval = time.Second      // the least time between two restarts
	sendTimeout     = 30 * time.Second // a process that does not read its Config is replaced
)

func lockIn(runDir string) string { return filepath.Join(runDir, "dns.lock") }

// Keeper keeps a node's resolver running and up to date.
type Keeper struct {
	RunDir  string
	Detach  []string // the command prefix that lets the process outlive the agent
	State   follow.State
	Catalog func(state.View) catalog.Catalog
	Lost    func(node string) bool // what Catalog depends on besides the view; may be nil
	Log     *slog.Logger

	sockets []*os.File // kept open, so that queries wait during a restart
	child   *child
	wanted  cluster.Memo[bool]
	config  cluster.Memo[*Config]
	exits   chan struct{}
	loop    atomic.Pointer[follow.Loop[*Config]] // set by Run
}

type child struct {
	process *os.Process
	configs *os.File // its standard input
	exited  chan struct{}
}

func (c *child) running() bool {
	if c == nil {
		return false
	}
	select {
	case <-c.exited:
		return false
	default:
		return true
	}
}

// Run follows the committed state until ctx ends. The resolver then goes on with the names that it has.
func (k *Keeper) Run(ctx context.Context) {
	k.exits = make(chan struct{}, 1)
	loop := &follow.Loop[*Config]{
		Name: "the DNS resolver", State: k.State, Plan: k.plan, Apply: k.apply, Log: k.Log,
		Every:  ttl * time.Second, // a lost node causes no commit
		Intact: func(c *Config) bool { return c == nil || k.child.running() && addRoutes(c) == nil },
	}
	k.loop.Store(loop)
	var following sync.WaitGroup
	following.Go(func() { loop.Run(ctx) })
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-k.exits:
			_ = loop.Check(ctx) // the loop retries, and logs the error
			task.Sleep(ctx, restartInterval)
		}
	}
	following.Wait()
	closeAll(k.sockets)
	if k.child != nil {
		_ = k.child.configs.Close()
	}
}

// Problem says why the resolver does not run or lacks the current names, or returns "".
func (k *Keeper) Problem() string {
	if loop := k.loop.Load(); loop != nil {
		return loop.Problem()
	}
	return ""
}

func (k *Keeper) plan(v state.View) *Config {
	if v.FeatureLevel() < state.LevelNetwork {
		return nil
	}
	if _, err := os.Stat(lockIn(k.RunDir)); err != nil && !k.wanted.Of(v, wanted) { // once started, it must not go stale
		return nil
	}
	lost := slices.DeleteFunc(v.Nodes(), func(n state.Node) bool { return k.Lost == nil || !k.Lost(n.Name) })
	return k.config.With(v, lost, k.configOf)
}

func (k *Keeper) configOf(v state.View) *Config {
	c := &Config{PodCIDRs: []netip.Prefix{v.PodCIDR()}, Records: recordsOf(k.Catalog(v))}
	if v.PodCIDR6().IsValid() {
		c.PodCIDRs = append(c.PodCIDRs, v.PodCIDR6())
	}
	return c
}

// wanted reports whether a mesh needs resolvers. New meshes do, and have egress on. An upgrade takes port 53 on the hosts only if
// there are Services or pods that use the resolver, as applied pods do by default.
func wanted(v state.View) bool {
	return v.Network().Egress || len(v.Objects(state.ObjectService)) > 0 ||
		slices.ContainsFunc(v.Pods(), func(p state.Pod) bool { return podconfig.UsesClusterDNS(v.FeatureLevel(), p) })
}

func (k *Keeper) apply(ctx context.Context, c *Config) error {
	if c == nil {
		return nil
	}
	if !k.child.running() {
		if err := k.start(); err != nil {
			return fmt.Errorf("starting the resolver: %w", err)
		}
	}
	return errors.Join(addRoutes(c), k.child.send(ctx, c))
}

func (c *child) send(ctx context.Context, config *Config) error {
	_ = c.configs.SetWriteDeadline(time.Now().Add(sendTimeout))
	defer context.AfterFunc(ctx, func() { _ = c.configs.SetWriteDeadline(time.Now()) })()
	if err := json.NewEncoder(c.configs).Encode(config); err != nil && ctx.Err() == nil {
		return errors.Join(fmt.Errorf("sending the resolver its zone: %w", err), c.process.Kill())
	}
	return nil
}

func (k *Keeper) start() error {
	program, err := node.Command("resolver")
	if err == nil && k.sockets == nil {
		k.sockets, err = openSockets(lockIn(k.RunDir))
	}
	if err != nil {
		return err
	}
	stdin, configs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer stdin.Close()
	args := slices.Concat(k.Detach, program, []string{"--lock", lockIn(k.RunDir)})
	cmd, output := exec.Command(args[0], args[1:]...), new(strings.Builder)
	cmd.Stdin, cmd.Stderr, cmd.ExtraFiles, cmd.Env, cmd.Dir = stdin, output, k.sockets, detached.Environ(), "/"
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return errors.Join(err, configs.Close())
	}
	c := &child{process: cmd.Process, configs: configs, exited: make(chan struct{})}
	k.child = c
	go func() {
		err := cmd.Wait()
		k.Log.Warn("the DNS resolver has exited", "err", err, "output", output.String())
		_ = configs.Close()
		close(c.exited)
		select {
		case k.exits <- struct{}{}:
		default:
		}
	}()
	return nil
}

// addRoutes makes the resolver reachable in each address family that pods have.
func addRoutes(c *Config) error {
	for _, pods := range c.PodCIDRs {
		addr := podconfig.NameserverFor(pods.Addr())
		if err := netlink.RouteAdd(localRoute(addr)); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("adding the local route for %s: %w", addr, err)
		}
	}
	return nil
}

// Remove ends a host's resolver and removes its routes. No agent may be running.
func Remove(ctx context.Context, runDir string) error {
	pid, err := signalHolder(lockIn(runDir), unix.SIGKILL)
	if pid != 0 && err == nil {
		err = detached.Wait(ctx, pid)
	}
	for _, addr := range podconfig.Nameservers() {
		if failed := netlink.RouteDel(localRoute(addr)); !errors.Is(failed, unix.ESRCH) && !errors.Is(failed, unix.EOPNOTSUPP) {
			err = errors.Join(err, failed)
		}
	}
	if err != nil {
		return fmt.Errorf("removing the DNS resolver: %w", err)
	}
	return nil
}
