package catalog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// A Cache builds catalogs, and parses a manifest only when it has changed. The zero value is ready, and safe for concurrent use.
type Cache struct {
	last     cluster.Memo[Catalog] // its lock guards the rest
	pods     map[string]parsed[Pod]
	services map[state.ObjectKey]parsed[*corev1.ServiceSpec]
}

// Of returns the view's catalog, which callers share, as if no node were lost. It is empty below [state.LevelNetwork].
func (c *Cache) Of(v state.View) Catalog { return c.last.Of(v, c.build) }

func (c *Cache) build(v state.View) (all Catalog) {
	if v.FeatureLevel() < state.LevelNetwork {
		return all
	}
	pods, running := make(map[string]parsed[Pod], len(c.pods)), byLabel{}
	for _, p := range v.Pods() {
		if p.Kubernetes != nil {
			continue
		}
		pods[p.UID] = c.pods[p.UID].update(p.Manifest, parsePod)
		pod := pods[p.UID].value
		pod.UID, pod.Node, pod.Addrs, pod.Ready, pod.Serving = p.UID, p.Node, p.Addrs(), v.PodReady(p.UID), v.PodServing(p.UID)
		pod.Name = strings.TrimSuffix(p.Name, state.QualifiedName(pod.Namespace, ""))
		all.Pods = append(all.Pods, pod)
		if !p.Stopped && !finished(v, p) {
			running.add(&pod)
		}
	}
	services := make(map[state.ObjectKey]parsed[*corev1.ServiceSpec], len(c.services))
	for _, o := range v.Objects(state.ObjectService) {
		services[o.Key()] = c.services[o.Key()].update(o.Manifest, parseService)
		spec := services[o.Key()].value
		at, _ := v.ServiceAddress(o.Key())
		selected := running.selectedBy(o.Namespace, spec)
		all.Services = append(all.Services, Service{
			Name: o.Name, Namespace: o.Namespace, Spec: spec, ClusterIP: at.ClusterIP, LoadBalancerIP: at.LoadBalancerIP,
			Pods: without(selected, func(p Pod) bool { return !listed(spec, p) }), Ports: portsOf(spec, selected, at.NodePorts),
		})
	}
	c.pods, c.services = pods, services
	return all
}

// finished reports whether a pod has ended for good, and so is no endpoint.
func finished(v state.View, p state.Pod) bool {
	return v.FeatureLevel() >= state.LevelWorkloads && v.Finished(p)
}

// parsed is a manifest and what was read from it.
type parsed[T any] struct {
	manifest []byte
	value    T
}

func (p parsed[T]) update(manifest []byte, parse func([]byte) T) parsed[T] {
	if p.manifest != nil && bytes.Equal(p.manifest, manifest) {
		return p
	}
	return parsed[T]{manifest, parse(manifest)}
}

func parsePod(manifest []byte) Pod {
	var m corev1.Pod
	_ = json.Unmarshal(manifest, &m) // validated before it was stored; leaving a pod out would exempt it from policies
	pod := Pod{Namespace: cmp.Or(m.Namespace, state.DefaultNamespace), Hostname: m.Spec.Hostname, Subdomain: m.Spec.Subdomain, Labels: m.Labels}
	sidecars := slices.DeleteFunc(m.Spec.InitContainers, func(c corev1.Container) bool { return c.RestartPolicy == nil })
	for _, c := range slices.Concat(m.Spec.Containers, sidecars) {
		for _, port := range c.Ports {
			port.Protocol = cmp.Or(port.Protocol, corev1.ProtocolTCP)
			pod.Ports = append(pod.Ports, port)
		}
	}
	return pod
}

func parseService(manifest []byte) *corev1.ServiceSpec {
	var m corev1.Service
	if json.Unmarshal(manifest, &m) != nil {
		return &corev1.ServiceSpec{} // selects and forwards nothing
	}
	m.Spec.ClusterIP = cmp.Or(m.Spec.ClusterIP, cmp.Or(m.Spec.ClusterIPs...))
	return &m.Spec
}

// byLabel indexes pods, so that selection does not compare every Service with every pod.
type byLabel map[label][]*Pod

type label struct{ namespace, key, value string }

func (x byLabel) add(pod *Pod) {
	for key, value := range pod.Labels {
		l := label{pod.Namespace, key, value}
		x[l] = append(x[l], pod)
	}
}

func (x byLabel) selectedBy(namespace string, spec *corev1.ServiceSpec) (pods []Pod) {
	if spec.Type == corev1.ServiceTypeExternalName {
		return nil
	}
	var fewest []*Pod
	for key, value := range spec.Selector {
		if with := x[label{namespace, key, value}]; fewest == nil || len(with) < len(fewest) {
			fewest = with
		}
	}
	for _, pod := range fewest {
		if (pod.Serving || listed(spec, *pod)) && labels.ValidatedSetSelector(spec.Selector).Matches(labels.Set(pod.Labels)) {
			pods = append(pods, *pod)
		}
	}
	return pods
}
