package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/resource"
)

// podsKey is the annotation that says what a command does when its argument stands for several pods. Without it, that is an error.
const podsKey = "pods"

const (
	anyPod  = "any" // it takes one that is ready
	ownPods = "own" // it reads its arguments itself
)

// maxChoices is how many pods an error lists.
const maxChoices = 10

// qualifyFirstArgument gives -n to a command whose first argument is a pod or a volume. A pod may also be given as KIND/NAME or KIND
// NAME, or by -l if the command has that flag.
func (c *cli) qualifyFirstArgument(cmd *cobra.Command) {
	first := cmp.Or(arguments(cmd.Use)...)
	if !slices.Contains([]string{"POD", "ID|POD", "VOLUME"}, first) {
		return
	}
	if c.addNamespaceFlag(cmd); cmd.Annotations[podsKey] == ownPods {
		return
	}
	check, run := cmd.Args, cmd.RunE
	onePerPod := func(cmd *cobra.Command, args []string) []string {
		switch dash := cmd.ArgsLenAtDash(); {
		case first != "POD":
		case c.selector != "" && dash <= 0:
			return append([]string{""}, args...)
		case len(args) > 1 && resource.KindOf(args[0]) != "" && !strings.Contains(args[0], ".") && (dash == 2 || check(cmd, args) != nil):
			return append([]string{args[0] + "/" + args[1]}, args[2:]...)
		}
		return args
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error { return check(cmd, onePerPod(cmd, args)) }
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch args = onePerPod(cmd, args); {
		case len(args) == 0:
		case first != "POD":
			if kind, name, ok := strings.Cut(args[0], "/"); ok && (kind == "volume" || slices.Contains([]string{resource.Pod, "PersistentVolumeClaim"}, resource.KindOf(kind))) {
				args[0] = name
			}
			args[0] = c.podName(args[0])
		case c.selector == "" && !strings.Contains(args[0], "/") && !c.leavesNamespace(args[0]):
			args[0] = c.podName(args[0])
		default:
			err := c.query(func(ctx context.Context, client *api.Client, _ []string) (err error) {
				args[0], err = c.onePod(ctx, client, args[0], cmd.Annotations[podsKey] == anyPod)
				return err
			})(cmd, nil)
			if err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
}

// takingPod returns a function that runs a command of the group pod for a name that a user has given.
func (c *cli) takingPod(command *cobra.Command) func(cmd *cobra.Command, name string) error {
	c.qualifyFirstArgument(command)
	return func(cmd *cobra.Command, name string) error { return command.RunE(cmd, []string{name}) }
}

// podsNamed returns the mesh names of the pods that args or -l stand for. An argument is a pod, or a workload or Service as KIND/NAME.
func (c *cli) podsNamed(ctx context.Context, client *api.Client, args []string) (names []string, err error) {
	if len(args) == 0 {
		if strings.TrimSpace(c.selector) == "" {
			return nil, badUsage(c.running, errors.New("name a pod, or select with -l"))
		}
		if names, err = podNames(ctx, client, &droverv1.FindPodsRequest{Namespace: c.actingNamespace(), Selector: c.selector}); err == nil && names == nil {
			err = c.nothingMatches("pods")
		}
		return names, err
	}
	queries, err := c.parseQueries(withKinds(args))
	if err != nil {
		return nil, err
	}
	refs, err := c.refsFor(ctx, client, queries, true)
	for _, ref := range refs {
		more := []string{c.podName(ref.GetName())}
		if ref.GetKind() != resource.Pod {
			more, err = podNames(ctx, client, &droverv1.FindPodsRequest{Object: ref})
		} else if c.leavesNamespace(ref.GetName()) {
			_, err = c.podInNamespace(ctx, client, ref.GetName())
		}
		if err != nil {
			return nil, err
		}
		if more == nil {
			return nil, api.Errorf(api.NotFound, "", "%s has no pods", objectName(ref)).WithCure("see drover describe " + objectName(ref))
		}
		names = append(names, slices.DeleteFunc(more, func(name string) bool { return slices.Contains(names, name) })...)
	}
	return names, err
}

// withKinds turns bare names into pod/NAME, unless args are KIND NAME...
func withKinds(args []string) []string {
	if len(args) > 1 && !strings.ContainsAny(args[0], "/.") && resource.KindOf(args[0]) != "" {
		return args
	}
	args = slices.Clone(args)
	for i, arg := range args {
		if !strings.Contains(arg, "/") {
			args[i] = "pod/" + arg
		}
	}
	return args
}

func podNames(ctx context.Context, client *api.Client, req *droverv1.FindPodsRequest) (names []string, err error) {
	found, err := client.FindPods(ctx, req)
	for _, p := range found {
		names = append(names, p.GetName())
	}
	return names, err
}

// podsOfObject returns the pods of a workload or Service.
func podsOfObject(ctx context.Context, client *api.Client, ref *droverv1.ObjectRef) ([]api.Pod, error) {
	names, err := podNames(ctx, client, &droverv1.FindPodsRequest{Object: ref})
	if err != nil {
		return nil, err
	}
	return podsCalled(ctx, client, names)
}

func podsCalled(ctx context.Context, client *api.Client, names []string) ([]api.Pod, error) {
	pods, err := client.ListPods(ctx, false)
	return slices.DeleteFunc(pods, func(p api.Pod) bool { return !slices.Contains(names, p.Name) }), err
}

// onePod returns the pod that arg stands for, or -l if arg is empty. Of several it takes the only one that runs, or with pick the best.
func (c *cli) onePod(ctx context.Context, client *api.Client, arg string, pick bool) (string, error) {
	names, err := c.podsNamed(ctx, client, strings.Fields(arg))
	if err != nil || len(names) == 1 {
		return cmp.Or(names...), err
	}
	running, err := runningPods(ctx, client, names)
	switch ready := slices.IndexFunc(running, api.Pod.Ready); {
	case err != nil:
		return "", err
	case len(running) == 1, pick:
		return running[max(0, ready)].Name, nil
	}
	choices := strings.Join(names[:min(len(names), maxChoices)], ", ")
	return "", usageError{fmt.Errorf("%s stands for %d pods", cmp.Or(arg, c.selector), len(names)), "name one of them, such as " + choices}
}

// runningPods returns those of the pods that run. It fails if there is none.
func runningPods(ctx context.Context, client *api.Client, names []string) ([]api.Pod, error) {
	pods, err := podsCalled(ctx, client, names)
	pods = slices.DeleteFunc(pods, func(p api.Pod) bool {
		return p.Phase != api.PodRunning && p.Phase != api.PodMigrating && p.Phase != api.PodSleeping
	})
	if err == nil && len(pods) == 0 {
		err = api.Errorf(api.FailedPrecondition, "", "none of its %d pods runs", len(names)).WithCure("see drover pod ls")
	}
	return pods, err
}
