package state

import (
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Limits of [View.Size]. Every node keeps the state in memory, and backups hold 256 MiB.
const (
	// MaxSize is the size up to which users can add to the state.
	MaxSize = 64 << 20
	// maxSizeForPods leaves room for the pods of workloads that were accepted, so that a full state can still replace them.
	maxSizeForPods = MaxSize * 3 / 2
)

// recordSize is what a record counts besides its manifest. Refusals depend on the sizes, so a change needs a feature level.
const recordSize = 2 << 10

// Size estimates the bytes of the records whose number has no other limit.
func (v View) Size() int {
	t := &v.t
	return t.manifestBytes + recordSize*(table.Len(t.nodes)+table.Len(t.pods)+table.Len(t.objects)+table.Len(t.volumes)+table.Len(t.copies)+table.Len(t.builds))
}

func (o Object) size() int { return len(o.Manifest) + o.Status.size() }

func (p Pod) size() int {
	size := podSize(p.Manifest, p.Containers)
	if p.Next != nil {
		size += podSize(p.Next.Manifest, p.Next.Containers)
	}
	return size
}

func podSize(manifest []byte, containers []Container) int {
	const digestSize = 74 // in a JSON list
	size := len(manifest)
	for _, c := range containers {
		size += len(c.Name) + len(c.Image) + len(c.Config) + digestSize*len(c.Layers)
	}
	return size
}

// checkSize refuses a command that would grow the state beyond its limit.
func (v View) checkSize(c Command) Result {
	limit := v.sizeLimit(c)
	if limit == 0 || v.t.level < LevelWorkloads || v.Size() < limit/2 { // no command adds that much
		return Result{OK: true}
	}
	m := v.draft()
	c.apply(m)
	if size := m.View().Size(); size > max(limit, v.Size()) {
		return refused("the mesh's state is full: this would exceed its limit of %d MiB by %d KiB", limit>>20, (size-limit+1023)>>10).
			withHint("delete ConfigMaps, Secrets or workloads that you don't need, and keep large files in images or volumes")
	}
	return Result{OK: true}
}

// sizeLimit returns 0 for a command that a full state must not hold up, such as a deletion, a move or a failover.
func (v View) sizeLimit(c Command) int {
	switch c := c.(type) {
	case ChangeObjects:
		byUser := func(o Object) bool {
			return (o.Owner == ObjectKey{} || o.Kind == ObjectRevision) && len(o.Manifest) > len(table.At(v.t.objects, o.Key().id()).Manifest)
		}
		if c.Resealed || len(c.Put) == 0 {
			return 0
		} else if slices.ContainsFunc(c.Put, byUser) {
			return MaxSize
		}
		return maxSizeForPods
	case CreatePod:
		if c.Object.UID == "" {
			return MaxSize
		}
		return maxSizeForPods
	case AdoptPod, DescribePod, UpdatePod, NameImage:
		return maxSizeForPods
	}
	return 0
}
