package history

import (
	"fmt"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// updateFailedOver says what a pod has lost with its node during an update.
func updateFailedOver(c quorum.Commit, f state.FailoverUpdate) []*droverv1.Event {
	pod := state.Pod{Name: f.Pod, Node: f.From}
	if _, wanted := c.Before.ObjectNamed(state.ObjectPod, f.Pod); !wanted {
		return []*droverv1.Event{podEvent(events.Normal, "Removed", pod, "removed from the mesh without its node, which is lost")}
	}
	how := "starts elsewhere; lost: all files that it had written"
	if s, _ := f.Standby(c.Before); s != nil {
		how = fmt.Sprintf("starts on %s with the volumes of its standby; lost: what it wrote after %s", s.Node, s.Taken.Format(time.DateTime+" MST"))
	}
	return []*droverv1.Event{podEvent(events.Warning, "FailedOver", pod, "node "+f.From+" is lost during an update; the new pod "+how)}
}

// filesKept announces the files that a node has saved from before a failover.
func filesKept(c quorum.Commit, name string) []*droverv1.Event {
	before, _ := c.Before.Copy(name)
	after, ok := c.After.Copy(name)
	if !ok || !before.Pending || !after.Kept() || after.Kind == state.CopyStandby {
		return nil
	}
	return []*droverv1.Event{podEvent(events.Normal, "FilesKept", state.Pod{Name: after.Pod, Node: after.Node},
		"its files from before the failover are in the copy "+name+"; see drover volume ls")}
}
