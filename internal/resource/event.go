package resource

import (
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
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		return name[dot+1:]
	}
	return state.DefaultNamespace
}

// SelectsEvent checks the fields of a filter that older agents ignore, so a client has to check them too.
func SelectsEvent(f *droverv1.HistoryFilter, e *droverv1.Event) bool {
	return (f.GetType() == "" || f.GetType() == e.GetType()) && (f.GetNamespace() == "" || f.GetNamespace() == NamespaceOfEvent(e)) &&
		(len(f.GetObjects()) == 0 || slices.Contains(f.GetObjects(), e.GetKind()+"/"+e.GetName()))
}
