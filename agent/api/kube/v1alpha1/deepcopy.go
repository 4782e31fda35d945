package v1alpha1

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"
)

// DeepCopy returns a copy that shares no memory with m.
func (m *Migration) DeepCopy() *Migration {
	if m == nil {
		return nil
	}
	return &Migration{TypeMeta: m.TypeMeta, ObjectMeta: *m.ObjectMeta.DeepCopy(), Spec: *m.Spec.DeepCopy(), Status: *m.Status.DeepCopy()}
}

// DeepCopyObject implements [runtime.Object].
func (m *Migration) DeepCopyObject() runtime.Object { return m.DeepCopy() }

// DeepCopyObject implements [runtime.Object].
func (l *MigrationList) DeepCopyObject() runtime.Object {
	out := &MigrationList{TypeMeta: l.TypeMeta, ListMeta: *l.ListMeta.DeepCopy(), Items: slices.Clone(l.Items)}
	for i := range l.Items {
		out.Items[i] = *l.Items[i].DeepCopy()
	}
	return out
}

// DeepCopy returns a copy that shares no memory with s.
func (s *MigrationSpec) DeepCopy() *MigrationSpec {
	out := *s
	out.Selector = s.Selector.DeepCopy()
	out.Target.NodeSelector = maps.Clone(s.Target.NodeSelector)
	out.DowntimeBudget, out.TTLSecondsAfterFinished = clone(s.DowntimeBudget), clone(s.TTLSecondsAfterFinished)
	return &out
}

// DeepCopy returns a copy that shares no memory with s.
func (s *MigrationStatus) DeepCopy() *MigrationStatus {
	out := *s
	out.Conditions, out.Steps, out.Pods = slices.Clone(s.Conditions), slices.Clone(s.Steps), slices.Clone(s.Pods)
	out.Warnings, out.Refusals = slices.Clone(s.Warnings), slices.Clone(s.Refusals)
	out.Cost, out.Estimate = clone(s.Cost), clone(s.Estimate)
	out.StartTime, out.CompletionTime = clone(s.StartTime), clone(s.CompletionTime)
	return &out
}

func clone[T any](p *T) *T {
	if p == nil {
		return nil
	}
	return new(*p)
}
