package catalog

import (
	"slices"

	"github.com/drover-mesh/drover/state"
)

// Live is like [Cache.Of], but the pods of lost nodes are no ready endpoints. Such a node can't report that itself.
func (c *Cache) Live(v state.View, lost func(node string) bool) Catalog {
	all := c.Of(v)
	if v.FeatureLevel() < state.LevelWorkloads {
		return all
	}
	gone := func(e Endpoint) bool { return lost(e.Pod.Node) }
	all.Services = slices.Clone(all.Services)
	for i, s := range all.Services {
		if s.Spec.PublishNotReadyAddresses {
			continue
		}
		s.Pods, s.Ports = without(s.Pods, func(p Pod) bool { return lost(p.Node) }), slices.Clone(s.Ports)
		for j, port := range s.Ports {
			s.Ports[j].Endpoints, s.Ports[j].Terminating = without(port.Endpoints, gone), without(port.Terminating, gone)
		}
		all.Services[i] = s
	}
	return all
}

// Service returns the Service with that key, or the zero value.
func (c Catalog) Service(key state.ObjectKey) Service {
	for _, s := range c.Services {
		if s.Name == key.Name && s.Namespace == key.Namespace {
			return s
		}
	}
	return Service{}
}

// without leaves its argument unchanged, and copies it only if it must.
func without[T any](all []T, drop func(T) bool) []T {
	if !slices.ContainsFunc(all, drop) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), drop)
}
