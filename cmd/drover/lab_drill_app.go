package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/drilllab"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

// labAppTimeout is how long an application may take to become ready in a lab.
const labAppTimeout = 5 * time.Minute

// userSubject reads what --manifest names.
func (c *cli) userSubject(s scenario.Scenario, flags drillFlags) (labSubject, error) {
	set, _, err := c.readManifests(flags.manifests)
	if err != nil {
		return labSubject{}, err
	}
	for _, notice := range set.Notices {
		c.warnf("%s", notice)
	}
	tested, podName, err := testedObject(set.Objects, flags.pod)
	if err != nil {
		return labSubject{}, err
	}
	if len(set.Objects) == 1 && tested.Kind == "Pod" { // it gets companions for a group move
		pod, err := drilllab.NewSubject(tested.JSON, flags.images)
		if err != nil {
			return labSubject{}, inputError(readingManifests, err)
		}
		return lonePod(pod, s), nil
	}
	app, err := drilllab.NewApp(set.Objects, tested, flags.images, s)
	if err != nil {
		return labSubject{}, inputError(readingManifests, err)
	}
	return labSubject{app.Subject, func(ctx context.Context, mesh *drilllab.Mesh) (api.Pod, error) {
		if err := mesh.Apply(ctx, app); err != nil {
			return api.Pod{}, err
		}
		if err := c.waitFor(ctx, mesh.Client(drilllab.SubjectSite()), waitFlags{enabled: true, timeout: labAppTimeout}, refsOf(set)); err != nil {
			e := api.AsError(err)
			e.Cure = "the manifests must hold all that the pods need; to look into it, run drover lab up and apply them there"
			return api.Pod{}, e
		}
		return mesh.TestedPod(ctx, app, podName)
	}}, nil
}

var ordinal = regexp.MustCompile(`-\d+(\.|$)`)

// testedObject returns the pod or workload that --pod names, as NAME or KIND/NAME. podName is set for one pod of a StatefulSet.
func testedObject(objects []manifest.Object, arg string) (tested manifest.Object, podName string, err error) {
	word, name, hasKind := strings.Cut(arg, "/")
	if !hasKind {
		word, name = "", arg
	}
	isKind := func(kind string) bool { return word == "" || resource.KindOf(word) == kind }
	var choices []string
	var found, sets []manifest.Object
	for _, o := range objects {
		if o.Kind != resource.Pod && !resource.MakesPods(o.Kind) || o.Kind == "CronJob" {
			continue
		}
		choices = append(choices, objectName(&droverv1.ObjectRef{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}))
		is := func(name string) bool { return name == o.Name || name == state.QualifiedName(o.Namespace, o.Name) }
		if arg == "" && drilllab.Movable(o.Kind) || isKind(o.Kind) && is(name) {
			found = append(found, o)
		} else if o.Kind == "StatefulSet" && isKind("Pod") && is(ordinal.ReplaceAllString(name, "$1")) {
			sets = append(sets, o)
		}
	}
	hint := "name one with --pod: " + strings.Join(choices, ", ")
	switch {
	case len(choices) == 0:
		return tested, "", usageError{err: errors.New("the manifests have no pod to test"), hint: "add a Pod or a workload to --manifest"}
	case len(found) == 1:
		return found[0], "", nil
	case len(found) == 0 && len(sets) == 1:
		return sets[0], state.QualifiedName(sets[0].Namespace, strings.TrimSuffix(name, "."+sets[0].Namespace)), nil
	case arg == "" || len(found)+len(sets) > 1:
		return tested, "", usageError{err: errors.New("it is not clear which pod of the manifests to test"), hint: hint}
	}
	return tested, "", usageError{err: fmt.Errorf("the manifests have no pod or workload %q", arg), hint: hint}
}
