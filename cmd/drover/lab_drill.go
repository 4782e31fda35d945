package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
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
	subject, err := c.labSubject(ctx, s, flags, progress)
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
	if err := mesh.LoadImages(ctx, subject, progress); err != nil {
		return err
	}
	pod, err := mesh.Run(ctx, subject, mesh.Sites()[1].Name) // the client enters the mesh at the first site
	if err != nil {
		return labError(err)
	}
	if err := mesh.RunCompanions(ctx, subject, pod.Node, s); err != nil {
		return labError(err)
	}
	place := mesh.Place()
	s.Pod = pod.Name
	if flags.manifest == "" {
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

// labSubject returns the pod to test, if this host can run it in a lab.
func (c *cli) labSubject(ctx context.Context, s scenario.Scenario, flags drillFlags, progress func(string)) (subject drilllab.Subject, err error) {
	if flags.manifest != "" {
		manifest, err := c.readManifest(ctx, nil, flags.manifest)
		if err != nil {
			return subject, err
		}
		if subject, err = drilllab.NewSubject(manifest, flags.images); err != nil {
			return subject, inputError("reading "+flags.manifest, err)
		}
		return subject, checkLabHost(ctx)
	}
	if err := checkLabHost(ctx, "mmdebstrap"); err != nil {
		return subject, err
	}
	if subject, err = drilllab.Redis(ctx, progress); err != nil {
		return subject, labError(err)
	}
	if s.NeedsFailover {
		subject = subject.WithFailover()
	}
	for step := range s.Unrolled() {
		if step.Evacuate != nil {
			return subject.WithEvacuation(), nil
		}
	}
	return subject, nil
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
