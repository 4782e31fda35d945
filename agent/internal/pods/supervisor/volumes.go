package supervisor

import (
	"context"
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/state"
)

// checkVolumes fails while another pod is being restored, which replaces the directories of its volumes. That includes a
// pod that was stopped after a failed restore: its volumes may be half unpacked.
func (su *Supervisor) checkVolumes(uid string, names []string) error {
	for _, name := range names {
		for _, user := range su.otherUsers(uid, name) {
			if restoring, err := su.Owner.AwaitsStart(user); err != nil {
				return err
			} else if restoring {
				return fmt.Errorf("volume %s is still being restored with pod %s", name, user.Name)
			}
		}
	}
	return nil
}

// wakeSharers wakes the pods that share a volume with p. Their file locks exist only while they run.
func (su *Supervisor) wakeSharers(ctx context.Context, p state.Pod) error {
	for _, name := range p.Needs.Volumes {
		for _, user := range su.otherUsers(p.UID, name) {
			if user.Stopped {
				continue
			}
			release, err := su.Sleep.Wake(ctx, user, "the start of pod "+p.Name+", which shares its volume "+name)
			if err != nil {
				return err
			}
			release() // it stays awake while the mesh has both
		}
	}
	return nil
}

// volumesInUse returns those of a pod's volumes that another pod may have mounted.
func (su *Supervisor) volumesInUse(p state.Pod) []string {
	return slices.DeleteFunc(slices.Clone(p.Needs.Volumes), func(name string) bool {
		return !slices.ContainsFunc(su.otherUsers(p.UID, name), func(user state.Pod) bool {
			status, err := su.Runtime.Status(user.UID)
			return err == nil && (len(status.Live()) > 0 || !su.State.View().Idle(user))
		})
	})
}

func (su *Supervisor) otherUsers(uid, volume string) []state.Pod {
	return slices.DeleteFunc(su.State.View().VolumeUsers(volume), func(p state.Pod) bool { return p.UID == uid || p.Node != su.Node.Name })
}
