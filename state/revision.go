package state

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// HasRevisions reports whether workloads of this kind keep their earlier pod templates.
func (k ObjectKind) HasRevisions() bool {
	return k == ObjectDeployment || k == ObjectStatefulSet || k == ObjectDaemonSet
}

// RevisionKey returns the key of a workload's revision with that number.
func RevisionKey(workload Object, number int64) ObjectKey {
	return ObjectKey{Kind: ObjectRevision, Namespace: workload.Namespace, Name: workload.UID + "-" + strconv.FormatInt(number, 10)}
}

// RevisionNumber returns the number in a [RevisionKey].
func RevisionNumber(key ObjectKey) int64 {
	number, _ := strconv.ParseInt(key.Name[strings.LastIndexByte(key.Name, '-')+1:], 10, 64) // RevisionKey has written it
	return number
}

// Revisions returns the earlier pod templates of a workload, oldest first.
func (v View) Revisions(workload ObjectKey) []Object {
	all := slices.DeleteFunc(v.objectsIn(v.t.objectsByOwner, workload.id()), func(o Object) bool { return o.Kind != ObjectRevision })
	slices.SortFunc(all, func(a, b Object) int { return cmp.Compare(RevisionNumber(a.Key()), RevisionNumber(b.Key())) })
	return all
}
