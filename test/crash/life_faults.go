package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/wan"
)

// faults lists the faults. Each heals before it returns.
func (e *edge) faults() []kind {
	at := func(name, what string, do func(ctx context.Context, site string) error) kind {
		return kind{name, func() step {
			site := e.anyHost()
			return step{name: fmt.Sprintf("FAULT "+what, site), do: func(ctx context.Context) error {
				e.found(&e.report.Stuck, "the fault failed", do(ctx, site))
				return nil
			}}
		}}
	}
	return append(e.natFaults(), []kind{
		at("kill", "kill the agent of %s", func(ctx context.Context, site string) error { return e.SignalAgent(ctx, site, unix.SIGKILL) }),
		at("reboot", "reboot %s", e.reboot),
		at("power", "cut the power of %s", e.powerCut),
		at("blackout", "cut the power of all sites; %s returns first", e.blackout),
		at("cut", "cut the links of %s", func(ctx context.Context, site string) error {
			return errors.Join(e.isolate(ctx, site, true), task.Pause(ctx, 2*longOutage), e.isolate(ctx, site, false))
		}),
		at("offline", "cut the links and the power of %s; the power returns first", e.rebootOffline),
		at("disk", "fill the disk of %s", func(ctx context.Context, site string) error {
			// Without the sync, a power cut in the next seconds brings the file back.
			return e.Exec(ctx, site, "sh", "-c", `cd /var/lib/drover; fallocate -l $(df -B1 --output=avail . | tail -1) full; cat /dev/zero >>full; sleep 8; rm full && sync .`).Run()
		}),
		at("ahead", "start %s 70 days ahead", func(ctx context.Context, site string) error { return e.wrongClock(ctx, site, 70*24*time.Hour) }),
		at("behind", "start %s 3 hours behind", func(ctx context.Context, site string) error { return e.wrongClock(ctx, site, -3*time.Hour) }),
	}...)
}

// natFaults lists those of routers and relays, if the mesh has any.
func (e *edge) natFaults() []kind {
	if len(e.nat) == 0 {
		return nil
	}
	at := func(name, what string, sites []string, do func(ctx context.Context, site string) error) kind {
		return kind{name, func() step {
			site := sites[e.rand.IntN(len(sites))]
			return step{name: fmt.Sprintf("FAULT "+what, site), do: func(ctx context.Context) error { return do(ctx, site) }}
		}}
	}
	return []kind{
		at("renumber", "give the router of %s another public address", []string{"fra", "nyc"}, e.Renumber),
		at("flush", "make the router of %s forget its connections", []string{"fra", "nyc", "sin"}, e.FlushNAT),
		at("relay", "kill the relay of %s", []string{"ams", "sin"}, func(_ context.Context, site string) error { return e.KillRelay(site) }),
	}
}

func (e *edge) reboot(ctx context.Context, site string) error {
	return errors.Join(e.Crash(ctx, site), e.Boot(ctx, site))
}

// powerCut lasts until the pod with a standby has left the site, or the mesh has a reason to wait.
func (e *edge) powerCut(ctx context.Context, site string) error {
	err := errors.Join(e.CutPower(ctx, site), task.Pause(ctx, longOutage))
	ask := e.server()
	if ask == site && !e.strict {
		ask = e.Sites()[1].Name
	}
	if ask != site {
		e.found(&e.report.Stuck, "no failover", until(ctx, time.Minute, func(ctx context.Context) error {
			p, err := e.Client(ask).GetPod(ctx, safePod)
			if err != nil || p.Node != site || p.Standby.Node == "" || p.Standby.Node == site {
				return err
			}
			if n, err := e.Client(ask).GetNode(ctx, p.Standby.Node); err != nil || n.Cordoned {
				return err
			}
			return fmt.Errorf("%s has a standby on %s: %s", p.Name, p.Standby.Node, p.Reason)
		}))
	}
	return errors.Join(err, e.Boot(ctx, site))
}

func (e *edge) blackout(ctx context.Context, first string) (err error) {
	for _, s := range e.Sites() {
		err = errors.Join(err, e.CutPower(ctx, s.Name))
	}
	err = errors.Join(err, e.Boot(ctx, first))
	for _, s := range e.Sites() {
		if s.Name != first {
			err = errors.Join(err, e.Boot(ctx, s.Name))
		}
	}
	return err
}

func (e *edge) isolate(ctx context.Context, site string, cut bool) (err error) {
	for _, s := range e.Sites() {
		if s.Name != site {
			err = errors.Join(err, e.WAN().Set(ctx, site, s.Name, wan.Change{Cut: &cut}))
		}
	}
	return err
}

// rebootOffline checks that the site answers, and runs the pod without a policy or says that it may have left.
func (e *edge) rebootOffline(ctx context.Context, site string) error {
	err := errors.Join(e.isolate(ctx, site, true), e.CutPower(ctx, site), e.Boot(ctx, site))
	e.found(&e.report.Stuck, "down without the mesh", until(ctx, time.Minute, func(ctx context.Context) error {
		pods, err := e.Client(site).ListPods(ctx, true)
		for _, p := range pods {
			if p.Name == plainPod && p.Phase == api.PodPending && p.Reason == "" {
				return errors.New(p.Name + " does not start")
			}
		}
		return err
	}))
	return errors.Join(err, e.isolate(ctx, site, false))
}

// wrongClock runs a site's agent for a while with a shifted clock, and then reboots the site. No namespace has a wall clock of its
// own, so it changes the constant with which time.Now counts from 1885 in a copy of the program. That works only on amd64.
func (e *edge) wrongClock(ctx context.Context, site string, shift time.Duration) error {
	const from1885 = 2682288000 // seconds until 1970
	program, err := os.ReadFile(e.drover)
	if err != nil {
		return err
	}
	found := 0
	for mov := byte(0xb8); mov <= 0xbf; mov++ {
		old := binary.LittleEndian.AppendUint32([]byte{mov}, from1885)
		found += bytes.Count(program, old)
		program = bytes.ReplaceAll(program, old, binary.LittleEndian.AppendUint32([]byte{mov}, uint32(from1885+shift/time.Second)))
	}
	if found != 1 {
		return fmt.Errorf("the clock's constant is in %d places of %s, not in one", found, e.drover)
	}
	shifted := filepath.Join(e.scratch, "drover")
	if err := errors.Join(os.RemoveAll(shifted), os.WriteFile(shifted, program, 0o700)); err != nil {
		return err
	}
	log, err := os.OpenFile(e.AgentLog(site), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	agent := e.Exec(ctx, site, "timeout", "--foreground", "--preserve-status", "15", shifted, "agent", "--config", "/etc/drover/agent.yaml")
	agent.Stderr = log
	return errors.Join(e.StopAgent(ctx, site), agent.Run(), log.Close(), e.reboot(ctx, site))
}
