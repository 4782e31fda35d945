package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/resource"
)

// narrowEvents adds -n, -l, --types and the resources in args to a filter. A resource need not exist any more.
func (c *cli) narrowEvents(ctx context.Context, client *api.Client, filter *droverv1.HistoryFilter, args []string, eventType string) error {
	known := map[string]string{"": "", "normal": "Normal", "warning": "Warning", "normal,warning": "", "warning,normal": ""}
	var ok bool
	if filter.Type, ok = known[strings.ToLower(eventType)]; !ok {
		return badUsage(c.running, fmt.Errorf("--types must be Normal or Warning, not %.40q", eventType))
	}
	if filter.GetPod() != "" {
		filter.Pod = c.podName(filter.GetPod())
	}
	if len(args) == 0 {
		if filter.Namespace = c.namespace; c.selector == "" {
			return nil
		}
		err := addPodEvents(ctx, client, filter, &droverv1.FindPodsRequest{Namespace: c.namespace, Selector: c.selector})
		if err == nil && len(filter.GetObjects()) == 0 {
			return api.Errorf(api.NotFound, "", "no pods match %q", c.selector).WithCure("drover get pods --show-labels shows their labels")
		}
		return err
	}
	queries, err := c.parseQueries(withKinds(args))
	if err != nil {
		return err
	}
	filter.WithPods = true
	for _, q := range queries {
		for _, name := range q.Names {
			ref := &droverv1.ObjectRef{Kind: q.Kind, Namespace: c.namespace, Name: name}
			filter.Objects = append(filter.Objects, objectName(ref))
			if !resource.MakesPods(q.Kind) && q.Kind != "Service" {
				continue
			}
			if err := addPodEvents(ctx, client, filter, &droverv1.FindPodsRequest{Object: ref}); err != nil && !isNotFound(err) {
				return err
			}
		}
	}
	return nil
}

func addPodEvents(ctx context.Context, client *api.Client, filter *droverv1.HistoryFilter, req *droverv1.FindPodsRequest) error {
	names, err := podNames(ctx, client, req)
	for _, name := range names {
		filter.Objects = append(filter.Objects, "pod/"+name)
	}
	return err
}

// selectEvents drops what an older agent has sent because it does not know the whole filter.
func selectEvents(filter *droverv1.HistoryFilter, events []*droverv1.Event) []*droverv1.Event {
	return slices.DeleteFunc(events, func(e *droverv1.Event) bool { return !resource.SelectsEvent(filter, e) })
}
