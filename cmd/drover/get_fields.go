package main

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	kjson "sigs.k8s.io/json"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
)

// document returns an item as Kubernetes would show it. That of an object or a pod is a valid manifest.
func (it item) document() map[string]any {
	doc := map[string]any{}
	_ = kjson.UnmarshalCaseSensitivePreserveInts(it.manifest, &doc) // an agent has validated it; a node has none
	switch kind := it.ref.GetKind(); {
	case kind == resource.Node:
		doc = nodeDocument(it.node)
	case kind == resource.Pod:
		doc["status"] = podStatus(it.pod)
	case it.object.GetCron() != nil:
		doc["status"] = map[string]any{}
		if last := it.object.GetCron().GetLast(); last != nil {
			doc["status"] = map[string]any{"lastScheduleTime": last.AsTime()}
		}
	case it.object.GetStatus() != nil:
		doc["status"] = kubernetesStatus(kind, it.object.GetStatus())
	}
	return doc
}

// allFields returns the document with what a manifest should not have: the time of creation, a pod's node, and drover's own fields.
func (it item) allFields() map[string]any {
	asMap := func(v any, _ error) map[string]any { m, _ := v.(map[string]any); return m } // these types always encode
	all, created := map[string]any{}, it.object.GetCreated().AsTime()
	switch it.ref.GetKind() {
	case resource.Pod:
		all, created = asMap(ui.Generic(it.pod)), it.pod.Created
	case resource.Node:
		all = asMap(ui.Generic(it.node))
	}
	maps.Copy(all, asMap(ui.Generic(it.document())))
	if metadata := asMap(all["metadata"], nil); metadata != nil && it.ref.GetKind() != resource.Node {
		metadata["creationTimestamp"] = created.UTC().Format(time.RFC3339)
		if it.ref.GetKind() == resource.Pod {
			metadata["name"], metadata["namespace"], metadata["uid"] = it.ref.GetName(), it.ref.GetNamespace(), it.pod.UID
		}
	}
	if spec := asMap(all["spec"], nil); spec != nil && it.pod.Node != "" {
		spec["nodeName"] = it.pod.Node
	}
	return all
}

func podStatus(p api.Pod) corev1.PodStatus {
	s := corev1.PodStatus{
		Phase: corev1.PodPhase(p.Phase), Message: p.Reason, PodIP: p.Address,
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: conditionStatus(p.Ready())}},
	}
	if p.Phase == api.PodMigrating || p.Phase == api.PodFrozen || p.Phase == api.PodSleeping || p.Phase == api.PodTerminating {
		s.Phase = corev1.PodRunning
	}
	for _, address := range p.Addresses {
		s.PodIPs = append(s.PodIPs, corev1.PodIP{IP: address})
	}
	for _, c := range p.Containers {
		status := corev1.ContainerStatus{Name: c.Name, Image: c.Image, Ready: c.Ready, RestartCount: int32(c.Restarts)}
		if c.Init {
			s.InitContainerStatuses = append(s.InitContainerStatuses, status)
		} else {
			s.ContainerStatuses = append(s.ContainerStatuses, status)
		}
	}
	return s
}

func nodeDocument(n api.Node) map[string]any {
	host, _, _ := net.SplitHostPort(n.Address)
	return map[string]any{
		"apiVersion": "v1", "kind": resource.Node, "metadata": metav1.ObjectMeta{Name: n.Name, Labels: n.Labels}, "spec": corev1.NodeSpec{Unschedulable: n.Cordoned},
		"status": map[string]any{
			"conditions": []corev1.NodeCondition{{Type: corev1.NodeReady, Status: conditionStatus(strings.HasPrefix(nodeStatus(n), "Ready"))}},
			"addresses":  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: host}},
			"nodeInfo":   map[string]string{"architecture": n.Arch, "kernelVersion": n.Kernel},
		},
	}
}

func conditionStatus(holds bool) corev1.ConditionStatus {
	if holds {
		return corev1.ConditionTrue
	}
	return corev1.ConditionFalse
}

// kubernetesStatus returns a workload's counts under Kubernetes' names, so that the output is a valid manifest.
func kubernetesStatus(kind string, s *droverv1.ObjectStatus) any {
	switch kind {
	case "Namespace":
		return map[string]string{"phase": s.GetPhase()}
	case "PodDisruptionBudget":
		return map[string]int64{"currentHealthy": s.GetReady(), "desiredHealthy": s.GetDesired(), "disruptionsAllowed": max(0, s.GetReady()-s.GetDesired())}
	case "Job":
		return map[string]int64{"succeeded": s.GetSucceeded(), "failed": s.GetFailed()}
	case "DaemonSet":
		return map[string]int64{"desiredNumberScheduled": s.GetDesired(), "numberReady": s.GetReady(), "updatedNumberScheduled": s.GetUpdated()}
	}
	return map[string]int64{"readyReplicas": s.GetReady(), "updatedReplicas": s.GetUpdated()}
}

// fieldOf returns the first value at a path such as .status.podIP, or nil.
func fieldOf(it item, path string) (any, error) {
	template, err := ui.ParseJSONPath("{." + strings.TrimPrefix(strings.Trim(path, "{}"), ".") + "}")
	if err != nil {
		return nil, err
	}
	var value any
	if found, err := template.FindResults(it.allFields()); err == nil && len(found) > 0 && len(found[0]) > 0 {
		value = found[0][0].Interface()
	}
	return value, nil
}

func selectByFields(l *listing, text string) (err error) {
	selector, err := fields.ParseSelector(text)
	if err != nil {
		return usageError{fmt.Errorf("--field-selector: %w", err), "give one such as status.phase=Running"}
	}
	l.items = slices.DeleteFunc(l.items, func(it item) bool {
		values := fields.Set{}
		for _, r := range selector.Requirements() {
			value, wrong := fieldOf(it, r.Field)
			if err = cmp.Or(err, wrong); value != nil {
				values[r.Field] = fmt.Sprint(value)
			}
		}
		return !selector.Matches(values)
	})
	return err
}

func sortByField(l listing, path string) (err error) {
	if path == "" {
		return nil
	}
	values, found := map[*droverv1.ObjectRef]any{}, len(l.items) == 0
	for _, it := range l.items {
		if values[it.ref], err = fieldOf(it, path); err != nil {
			return err
		}
		found = found || values[it.ref] != nil
	}
	if !found {
		return usageError{fmt.Errorf("no %s has the field %.100q", l.kind, path), "-o jsonpath={@} shows the fields"}
	}
	slices.SortStableFunc(l.items, func(a, b item) int {
		x, y := fmt.Sprint(values[a.ref]), fmt.Sprint(values[b.ref])
		m, errX := strconv.ParseFloat(x, 64)
		n, errY := strconv.ParseFloat(y, 64)
		if errX == nil && errY == nil {
			return cmp.Compare(m, n)
		}
		return cmp.Compare(x, y)
	})
	return nil
}
