package resource

import (
	"regexp"
	"slices"
	"strings"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// EventNamespace is the kind of an event about a Namespace.
const EventNamespace = "namespace"

// NamespaceOfEvent returns the namespace of what an event is about, or "" for a node.
func NamespaceOfEvent(e *droverv1.Event) string {
	switch {
	case KindOf(e.GetKind()) == Node:
		return ""
	case e.GetKind() == EventNamespace:
		return e.GetName()
	}
	return NamespaceIn(e.GetName())
}

// NamespaceIn returns the namespace in a mesh name, for something that may be gone.
func NamespaceIn(name string) string {
	if _, namespace, ok := strings.CutLast(name, "."); ok {
		return namespace
	}
	return state.DefaultNamespace
}

// SelectsEvent checks the fields of a filter that older agents ignore, so a client has to check them too.
func SelectsEvent(f *droverv1.HistoryFilter, e *droverv1.Event) bool {
	return (f.GetType() == "" || f.GetType() == e.GetType()) && (f.GetNamespace() == "" || f.GetNamespace() == NamespaceOfEvent(e)) &&
		(len(f.GetObjects()) == 0 || slices.ContainsFunc(f.GetObjects(), func(object string) bool {
			kind, name, _ := strings.Cut(object, "/")
			return kind == e.GetKind() && name == e.GetName() || f.GetWithPods() && e.GetKind() == "pod" && namesPod(kind, name, e.GetName())
		}))
}

// podSuffixes are what each controller appends to its workload's name. A DaemonSet's pods keep their names, so they need no pattern.
var podSuffixes = map[string]*regexp.Regexp{
	"deployment":  regexp.MustCompile(`^-[0-9a-f]{4}-\d+$`),
	"statefulset": regexp.MustCompile(`^-\d+$`),
	"job":         regexp.MustCompile(`^-[0-9a-f]{4}-\d+-\d+$`),
	"cronjob":     regexp.MustCompile(`^-\d+-[0-9a-f]{4}-\d+-\d+$`),
}

// namesPod reports whether a workload could have given a pod its name. Both names have their namespace.
func namesPod(kind, workload, pod string) bool {
	namespace := state.QualifiedName(NamespaceIn(pod), "")
	workload, inNamespace := strings.CutSuffix(workload, namespace)
	suffix, ok := strings.CutPrefix(strings.TrimSuffix(pod, namespace), workload)
	return ok && inNamespace && podSuffixes[kind] != nil && podSuffixes[kind].MatchString(suffix)
}
