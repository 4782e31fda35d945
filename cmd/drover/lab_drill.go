package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/drilllab"
)

// runLabDrill runs a drill in a lab that it makes and removes.
func (c *cli) runLabDrill(ctx context.Context, s scenario.Scenario, flags drillFlags) (err error) {
	ctx, stop := signal.NotifyContext(ctx, append(interrupts(), syscall.SIGPIPE)...) // each would leave the lab behind
	defer stop()
	defer func() {
		if err != nil && ctx.Err() != nil {
			err = errInterrupted
		}
	}()
	progress := func(line string) { fmt.Fprintln(c.err, "lab:", ui.Printable(line, ' ')) }
	subject, err := c.chooseSubject(ctx, s, flags, progress)
	if err != nil {
		return err
	}
	o := labFor(s)
	progress(fmt.Sprintf("starting %s with %d sites", drilllab.Name(), o.Sites))
	mesh, err := drilllab.Up(ctx, o)
	if err != nil {
		return labError(err)
	}
	defer func() {
		if err := mesh.Down(ctx); err != nil { // the drill's verdict stands
			progress(fmt.Sprintf("could not remove it: %v; run drover lab down --name %s", err, mesh.Name()))
		}
	}()
	if err := mesh.LoadImages(ctx, subject.images, progress); err != nil {
		return err
	}
	pod, err := subject.start(ctx, mesh)
	if err != nil {
		e := api.AsError(err)
		e.Code, e.What = api.FailedPrecondition, strings.TrimSuffix("starting the lab: "+e.What, ": ")
		return e
	}
	place := mesh.Place()
	s.Pod = pod.Name
	if len(flags.manifests.paths) > 0 {
		flags.pod = pod.Name
	} else {
		place.Check = drilllab.NoLostWrites
		if len(s.Checks.Probes) == 0 {
			s.Checks.Probes = []scenario.Probe{drilllab.RedisProbe()}
		}
	}
	return c.runDrill(ctx, place, s, flags)
}

// labFor gives each site its own sparse disk if the scenario fills one.
func labFor(s scenario.Scenario) drilllab.Options {
	o := drilllab.Options{Sites: 3}
	for step := range s.Unrolled() {
		if slices.ContainsFunc(step.Faults, func(f scenario.Fault) bool { return f.Kind == scenario.DiskFull }) {
			o.Disk = 8 << 30
		}
	}
	return o
}

// A labSubject is what a lab runs for a drill.
type labSubject struct {
	images drilllab.Subject
	start  func(context.Context, *drilllab.Mesh) (tested api.Pod, err error)
}

func lonePod(subject drilllab.Subject, s scenario.Scenario) labSubject {
	return labSubject{subject, func(ctx context.Context, mesh *drilllab.Mesh) (api.Pod, error) {
		pod, err := mesh.Run(ctx, subject, drilllab.SubjectSite())
		if err != nil {
			return pod, err
		}
		return pod, mesh.RunCompanions(ctx, subject, pod.Node, s)
	}}
}

// chooseSubject returns what to test, if this host can run it in a lab.
func (c *cli) chooseSubject(ctx context.Context, s scenario.Scenario, flags drillFlags, progress func(string)) (labSubject, error) {
	if len(flags.manifests.paths) > 0 {
		subject, err := c.userSubject(s, flags)
		if err != nil {
			return subject, err
		}
		return subject, checkLabHost(ctx)
	}
	if err := checkLabHost(ctx, "mmdebstrap"); err != nil {
		return labSubject{}, err
	}
	redis, err := drilllab.Redis(ctx, progress)
	if err != nil {
		return labSubject{}, labError(err)
	}
	if s.NeedsFailover {
		redis = redis.WithFailover()
	}
	for step := range s.Unrolled() {
		if step.Evacuate != nil {
			return lonePod(redis.WithEvacuation(), s), nil
		}
	}
	return lonePod(redis, s), nil
}

func checkLabHost(ctx context.Context, programs ...string) error {
	if os.Geteuid() != 0 {
		return labError(errors.New("it needs root, to make namespaces, mounts and cgroups")).WithCure("run the command with sudo")
	}
	return checkLabPrograms(ctx, doctor.Real{}, "a lab", programs...)
}

// labError keeps a lab's failure from exiting with 1, which means that a check failed.
func labError(err error) *api.Error {
	return api.Errorf(api.FailedPrecondition, "starting the lab", "%w", err)
}
