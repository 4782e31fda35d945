package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

// An item is a pod, a node or an applied object that a command line selects.
type item struct {
	ref      *droverv1.ObjectRef
	manifest []byte // only if it was asked for

	pod    api.Pod
	node   api.Node
	object *droverv1.StoredObject
}

func podItem(p api.Pod) item {
	name := strings.TrimSuffix(p.Name, "."+p.Namespace)
	return item{ref: &droverv1.ObjectRef{Kind: resource.Pod, Namespace: cmp.Or(p.Namespace, state.DefaultNamespace), Name: name}, pod: p, manifest: p.Manifest}
}

// metadata is empty without the manifest, except for a node.
func (it item) metadata() metav1.ObjectMeta {
	object := metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Labels: it.node.Labels}}
	_ = json.Unmarshal(it.manifest, &object) // an agent has validated it
	return object.ObjectMeta
}

// A listing has the items of one kind.
type listing struct {
	kind  string
	items []item
}

func (l listing) pods() []api.Pod   { return eachItem(l, func(it item) api.Pod { return it.pod }) }
func (l listing) nodes() []api.Node { return eachItem(l, func(it item) api.Node { return it.node }) }

func eachItem[T any](l listing, of func(item) T) []T {
	all := []T{}
	for _, it := range l.items {
		all = append(all, of(it))
	}
	return all
}

// matching returns the items that match -l.
func (c *cli) matching(l listing) (listing, error) {
	selector, err := resource.ParseSelector(c.selector)
	if err != nil {
		return l, usageError{err, "give one such as app=shop, or 'tier in (web,api)'"}
	}
	if !selector.Empty() {
		l.items = slices.DeleteFunc(l.items, func(it item) bool { return !selector.Matches(labels.Set(it.metadata().Labels)) })
	}
	return l, nil
}

// A search says where and how to look for resources.
type search struct {
	namespace string // for queries without names; "" means all
	manifests bool
}

// find returns a listing for each query. If names are missing, it returns the rest together with a NotFound error.
func (c *cli) find(ctx context.Context, client *api.Client, queries []resource.Query, s search) (lists []listing, _ error) {
	var missing []error
	for _, q := range queries {
		l, err := c.findAll(ctx, client, q, s)
		if q.Kind == "CronJob" && len(queries) > 1 && err != nil && api.AsError(err).Code == api.InvalidArgument && !errors.As(err, new(usageError)) {
			continue // an older agent has none
		} else if err != nil {
			return nil, err
		}
		for _, name := range q.Names {
			it, err := c.findOne(ctx, client, q.Kind, name, s)
			if isNotFound(err) {
				missing = append(missing, err)
			} else if err != nil {
				return nil, err
			} else {
				l.items = append(l.items, it)
			}
		}
		lists = append(lists, l)
	}
	if len(missing) > 1 {
		return lists, api.Errorf(api.NotFound, "", "%s; %d more names were not found", api.AsError(missing[0]).Why, len(missing)-1)
	}
	return lists, cmp.Or(missing...)
}

func isNotFound(err error) bool { return err != nil && api.AsError(err).Code == api.NotFound }

// findAll answers a query without names.
func (c *cli) findAll(ctx context.Context, client *api.Client, q resource.Query, s search) (listing, error) {
	switch {
	case len(q.Names) > 0:
		return listing{kind: q.Kind}, nil
	case q.Kind == resource.Pod:
		return c.findPods(ctx, client, s.namespace, s.manifests)
	case q.Kind == resource.Node:
		return c.findNodes(ctx, client)
	case !resource.Namespaced(q.Kind):
		s.namespace = ""
	}
	l, err := listObjects(ctx, client, &droverv1.ObjectRef{Kind: q.Kind, Namespace: s.namespace}, s.manifests || c.selector != "")
	if err != nil {
		return l, err
	}
	return c.matching(l)
}

func (c *cli) findOne(ctx context.Context, client *api.Client, kind, name string, s search) (item, error) {
	switch kind {
	case resource.Pod:
		p, err := c.podInNamespace(ctx, client, name)
		return podItem(p), err
	case resource.Node:
		n, err := client.GetNode(ctx, name)
		return item{ref: &droverv1.ObjectRef{Kind: kind, Name: name}, node: n.Node}, err
	}
	l, err := listObjects(ctx, client, &droverv1.ObjectRef{Kind: kind, Namespace: c.namespace, Name: name}, s.manifests)
	if err == nil && len(l.items) == 0 { // the user may not see it
		err = api.Errorf(api.NotFound, "", "there is no %s %q", kind, name)
	}
	if err != nil {
		return item{}, err
	}
	return l.items[0], nil
}

func listObjects(ctx context.Context, client *api.Client, filter *droverv1.ObjectRef, manifests bool) (listing, error) {
	resp, err := client.ListObjects(ctx, &droverv1.ListObjectsRequest{Filter: filter, Manifests: manifests})
	l := listing{kind: filter.GetKind()}
	for _, o := range resp.GetObjects() {
		l.items = append(l.items, item{ref: o.GetObject(), manifest: o.GetManifest(), object: o})
	}
	return l, err
}

// findPods returns the pods that match -l.
func (c *cli) findPods(ctx context.Context, client *api.Client, namespace string, manifests bool) (l listing, err error) {
	var selected map[string][]byte // nil means all
	if manifests || c.selector != "" {
		found, err := client.FindPods(ctx, &droverv1.FindPodsRequest{Namespace: namespace, Selector: c.selector, Manifests: manifests})
		if err != nil {
			return l, err
		}
		selected = map[string][]byte{}
		for _, p := range found {
			selected[p.GetName()] = p.GetManifest()
		}
	}
	pods, err := client.ListPods(ctx, false)
	l.kind = resource.Pod
	for _, p := range pods {
		var ok bool
		if p.Manifest, ok = selected[p.Name]; inNamespace(p, namespace) && (ok || selected == nil) {
			l.items = append(l.items, podItem(p))
		}
	}
	return l, err
}

// findNodes returns the nodes that match -l.
func (c *cli) findNodes(ctx context.Context, client *api.Client) (listing, error) {
	nodes, err := client.ProbeNodes(ctx)
	l := listing{kind: resource.Node}
	if err != nil {
		return l, err
	}
	for _, n := range nodes {
		l.items = append(l.items, item{ref: &droverv1.ObjectRef{Kind: resource.Node, Name: n.Name}, node: n})
	}
	return c.matching(l)
}

// objectsNamed returns the objects that a command acts on: those that args name, or those of their kinds that match -l.
func (c *cli) objectsNamed(ctx context.Context, client *api.Client, args []string) ([]*droverv1.ObjectRef, error) {
	queries, err := c.parseQueries(args)
	if err != nil {
		return nil, err
	}
	if len(queries[0].Names) == 0 && c.selector == "" {
		return nil, badUsage(c.running, errors.New("give a name too, or select with -l"))
	}
	return c.refsFor(ctx, client, queries, true)
}

// refsFor asks the mesh only for queries without names. With some set, it fails if nothing matches.
func (c *cli) refsFor(ctx context.Context, client *api.Client, queries []resource.Query, some bool) (refs []*droverv1.ObjectRef, err error) {
	if len(queries[0].Names) > 0 {
		for _, q := range queries {
			for _, name := range q.Names {
				refs = append(refs, &droverv1.ObjectRef{Kind: q.Kind, Namespace: c.namespace, Name: name})
			}
		}
		return refs, nil
	}
	lists, err := c.find(ctx, client, queries, search{namespace: c.actingNamespace()})
	for _, l := range lists {
		refs = append(refs, eachItem(l, func(it item) *droverv1.ObjectRef { return it.ref })...)
	}
	if err == nil && some && len(refs) == 0 {
		err = c.nothingMatches(resource.Plural(queries[0].Kind))
	}
	return refs, err
}

func (c *cli) nothingMatches(things string) error {
	if c.actingNamespace() == "" {
		return api.Errorf(api.NotFound, "", "no %s match", things).WithCure("drover get " + things + " --show-labels shows them")
	}
	return api.Errorf(api.NotFound, "", "no %s match in namespace %s", things, c.actingNamespace()).
		WithCure("drover get " + things + " --show-labels shows those of all namespaces; choose another with -n")
}
