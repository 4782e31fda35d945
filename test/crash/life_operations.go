package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
)

// A kind of step, and how one is drawn.
type kind struct {
	name string
	draw func() step
}

// draw returns the steps of a round: one or two operations, and mostly a fault. only lists the kinds to draw from, or is "".
func (e *edge) draw(only string) (steps []step) {
	some := func(kinds []kind, n int) {
		kinds = slices.DeleteFunc(kinds, func(k kind) bool { return only != "" && !slices.Contains(strings.Split(only, ","), k.name) })
		for _, i := range e.rand.Perm(len(kinds))[:min(n, len(kinds))] {
			steps = append(steps, kinds[i].draw())
		}
	}
	some(e.faults(), min(e.rand.IntN(5), 1))
	some(e.operations(), 1+e.rand.IntN(2))
	return steps
}

// checkKinds returns an error if only names an unknown kind of step.
func (e *edge) checkKinds(only string) error {
	var known []string
	for _, k := range append(e.operations(), e.faults()...) {
		known = append(known, k.name)
	}
	for name := range strings.SplitSeq(only, ",") {
		if only != "" && !slices.Contains(known, name) {
			return fmt.Errorf("there is no step %q: choose from %s", name, strings.Join(known, ","))
		}
	}
	return nil
}

func (e *edge) oneOf(choices ...string) string { return choices[e.rand.IntN(len(choices))] }
func (e *edge) anySite() string                { return e.Sites()[e.rand.IntN(sites)].Name }
func (e *edge) anyDatabase() string            { return e.oneOf(safePod, plainPod, sleepyPod) }

// anyHost returns a site, mostly that of a database.
func (e *edge) anyHost() string {
	site := e.anySite()
	return cmp.Or(e.hosts[e.oneOf(safePod, safePod, plainPod, sleepyPod, "")], site)
}

func (e *edge) operations() []kind {
	typed := func(format string, args ...any) step {
		line := fmt.Sprintf(format, args...)
		return step{name: line, do: func(ctx context.Context) error { return e.admin(ctx, line) }}
	}
	return []kind{
		{"apply", e.update},
		{"scale", func() step {
			e.wanted.replicas = 1 + e.rand.IntN(3)
			return typed("scale deployment/app --replicas %d", e.wanted.replicas)
		}},
		{"delete", func() step { return typed("delete deployment app") }},
		{"replace", func() step { return typed("pod rm %s", e.anyDatabase()) }},
		{"move", func() step { return typed("migrate %s --to %s --timeout 1m", e.anyDatabase(), e.anySite()) }},
		{"group", func() step { return typed("migrate -l tier=db --to %s --timeout 1m", e.anySite()) }},
		{"drain", e.drain},
		{"rebalance", func() step { return typed("rebalance --apply") }},
		{"checkpoint", func() step {
			s := typed("checkpoint create %s --name life", e.anyDatabase())
			s.then = func(ctx context.Context) error {
				if err := e.Client(e.server()).RemoveCheckpoint(ctx, "life"); err != nil && api.AsError(err).Code != api.NotFound {
					return err
				}
				return nil
			}
			return s
		}},
		{"exec", func() step { return typed("pod exec %s -- sleep %d", e.anyDatabase(), e.rand.IntN(15)) }},
		{"sleep", func() step { return typed("pod %s %s", e.oneOf("sleep", "sleep", "wake"), e.anyDatabase()) }},
		{"rotate", func() step {
			s := typed("mesh %s", e.oneOf("rotate-ca", "rotate-secrets-key"))
			s.then = func(ctx context.Context) error { return e.admin(ctx, s.name+" --watch") }
			return s
		}},
		{"backup", func() step {
			if e.strict {
				return step{"mesh backup, and restore afterwards", e.backUp, e.restore}
			}
			return step{name: "mesh backup", do: e.backUp}
		}},
	}
}

func (e *edge) update() step {
	e.wanted.version++
	next := e.wanted
	return step{name: fmt.Sprint("apply version ", next.version), do: func(ctx context.Context) error { return e.withManifests(ctx, "apply", next) }}
}

// drain checks that no pod starts on a node after its drain has succeeded.
func (e *edge) drain() step {
	site := e.anyHost()
	do := func(ctx context.Context) error {
		if err := errors.Join(e.admin(ctx, "node drain --timeout 1m "+site), task.Pause(ctx, 5*time.Second)); err != nil {
			return err
		}
		pods, err := e.Client(e.server()).ListPods(ctx, false)
		for _, p := range pods {
			if p.Node == site && (p.Phase == api.PodRunning || p.Phase == api.PodSleeping) {
				e.found(&e.report.Stuck, "a drain left a pod", fmt.Errorf("%s runs on %s", p.Name, site))
			}
		}
		return err
	}
	return step{"node drain " + site, do, func(ctx context.Context) error { return e.admin(ctx, "node uncordon "+site) }}
}

func (e *edge) backupFlags() string {
	return fmt.Sprintf("%s/backup --passphrase-file %[1]s/passphrase", e.scratch)
}

func (e *edge) backUp(ctx context.Context) error {
	err := os.WriteFile(filepath.Join(e.scratch, "passphrase"), []byte("only for this lab"), 0o600)
	return errors.Join(err, os.RemoveAll(filepath.Join(e.scratch, "backup")), e.admin(ctx, "mesh backup "+e.backupFlags()))
}

// restore takes the log and the identity from the only server, and brings it back from a new backup.
func (e *edge) restore(ctx context.Context) error {
	if err := e.backUp(ctx); err != nil {
		return err
	}
	if err := errors.Join(e.StopAgent(ctx, e.server()), e.admin(ctx, "mesh leave --force")); err != nil {
		return err
	}
	accept := ""
	err := retry(ctx, func(ctx context.Context) error {
		out, err := e.command(ctx, e.server(), "mesh restore --no-check --no-start "+e.backupFlags()+" "+accept)
		accept = regexp.MustCompile(`--accept \w+`).FindString(out)
		return err
	})
	return errors.Join(err, e.StartAgent(ctx, e.server()))
}
