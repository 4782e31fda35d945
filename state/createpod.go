package state

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Kind implements [Command].
func (CreatePod) Kind() Kind { return KindCreatePod }

func (c CreatePod) requires() (FeatureLevel, string) {
	if c.Standby != nil && c.Standby.ForAlarm {
		return Protect{}.requires()
	}
	if c.Object != (ObjectVersion{}) || c.Needs.Daemon {
		return ChangeObjects{}.requires()
	}
	if c.Needs.Placement != nil {
		return LevelObjects, "a pod with affinity, tolerations or topology spread"
	}
	return LevelBase, ""
}

func (c CreatePod) apply(m *Machine) Result {
	if o, _ := m.View().ObjectNamed(ObjectPod, c.Name); o.UID == c.Object.UID && o.Owner.Kind == ObjectDaemonSet {
		c.Needs.Daemon, c.Needs.Pinned = true, "it belongs to "+o.Owner.String()
	}
	if reason := c.refusal(m); reason != "" {
		return refused("%s", reason)
	}
	if pod, ok := table.Get(m.t.pods, c.Name); ok {
		if pod.UID == c.UID {
			return m.succeed(c.Name, "")
		}
		return m.refuse(c.Name, "", "there is a pod %s already, at %s: remove it first or choose another name", c.Name, pod.Node)
	}
	if pod, ok := m.View().PodByUID(c.UID); ok {
		return m.refuse(pod.Name, "", "pod %s has the UID %s already", pod.Name, c.UID)
	}
	if c.Object != (ObjectVersion{}) {
		if reason := m.checkVersion(c.Name, c.Object); reason != "" {
			return refused("%s", reason)
		}
	}
	// A replacement may be tied to a cordoned node by its volumes.
	if reason := m.View().closed(c.Node, c.UID, c.Needs, table.Has(m.t.held, c.Name)); reason != "" {
		return refused("%s", reason)
	}
	manifest, err := compactObject(c.Manifest)
	if err != nil {
		return refused("the manifest of pod %s is not a JSON object: %v", c.Name, err)
	}
	containers, err := compactContainers(c.Containers)
	if err != nil {
		return refused("pod %s: %v", c.Name, err)
	}
	addr, addr6, reason := m.addresses(c)
	if reason != "" {
		return refused("%s", reason)
	}
	if reason := m.checkVolumes(c.Name, c.Needs, c.Node); reason != "" {
		return refused("%s", reason)
	}
	if reasons := m.View().portConflicts(c.Needs, c.Node); len(reasons) > 0 {
		return refused("%s", strings.Join(reasons, "; "))
	}
	pod := Pod{
		Name: c.Name, UID: c.UID, Manifest: manifest, Containers: containers, Needs: c.Needs, Addr: addr, Addr6: addr6,
		Node: c.Node, Epoch: 1, Failover: c.Failover, Created: c.created(), Standby: c.Standby.settings(), Object: c.Object,
		FreshRoots: m.t.level >= LevelWorkloads && c.Object.UID != "",
	}
	if reason := m.View().checkAntiAffinity(pod, c.Node); reason != "" {
		return refused("%s", reason)
	}
	if reason := m.View().checkSharing(pod); reason != "" {
		return refused("%s", reason)
	}
	if reason := m.View().checkSoleUser(pod); c.Checkpoint != "" && reason != "" {
		return refused("%s", reason)
	}
	pod.KubeletEnv = m.t.level >= LevelWorkloads
	m.usePermit(PermitCreate, pod.Name)
	m.outdateStandbyCopies(pod, c.Checkpoint != "")
	if c.Checkpoint != "" {
		m.restart(pod, c.Node, 1, Origin{
			From: c.Node, Kind: OriginCheckpoint, Checkpoint: c.Checkpoint, Taken: canonicalTime(c.Taken), At: c.Created, Reason: "somebody has asked for it",
		})
		return m.succeed(c.Name, "")
	}
	m.putPod(pod)
	m.claimVolumes(pod)
	return m.succeed(c.Name, "")
}

// refusal returns why the command is invalid or the mesh is not ready for it, or "".
func (c CreatePod) refusal(m *Machine) string {
	if reason := checkName("name of the pod", c.Name); reason != "" {
		return reason
	}
	if reason := checkName("UID of pod "+c.Name, c.UID); reason != "" {
		return reason
	}
	if reason := checkContainers(c.Name, c.Containers); reason != "" {
		return reason
	}
	if reason := c.Needs.refusal(); reason != "" {
		return "pod " + c.Name + ": " + reason
	}
	if reason := c.Standby.refusal(); reason != "" {
		return "pod " + c.Name + ": " + reason
	}
	if c.Checkpoint != "" {
		if reason := checkName("name of the checkpoint", c.Checkpoint); reason != "" {
			return reason
		}
	}
	switch {
	case c.Failover != FailoverNone && c.Failover != FailoverRestart && c.Failover != FailoverStandby:
		return fmt.Sprintf("pod %s: the failover policy %.40q is not known: it may be %q or %q", c.Name, string(c.Failover), FailoverRestart, FailoverStandby)
	case c.Family != "" && c.Family != IPv4 && c.Family != IPv6:
		return fmt.Sprintf("pod %s: the IP family %.40q is not known: it may be %q or %q", c.Name, string(c.Family), IPv4, IPv6)
	case c.Failover == FailoverStandby && c.Standby == nil:
		return fmt.Sprintf("pod %s has the failover policy %s, and no standby is asked for", c.Name, c.Failover)
	case c.Failover != FailoverStandby && c.Standby != nil && c.Standby.CommitsOutput:
		return fmt.Sprintf("pod %s commits its output to a standby, and has not the failover policy %s: nothing would ever go on from that", c.Name, FailoverStandby)
	case c.Failover != FailoverNone && c.Needs.Pinned != "":
		return fmt.Sprintf("pod %s has the failover policy %s, and can't leave its node: %s", c.Name, c.Failover, c.Needs.Pinned)
	}
	if !table.Has(m.t.nodes, c.Node) {
		return unknownNode(c.Node)
	}
	if !m.t.podCIDR.IsValid() {
		return "the mesh has no pod CIDR yet: is an agent with podCIDR in its configuration running?"
	}
	// JSON can't encode other years, so the snapshot would fail.
	if !encodable(c.Created) || !encodable(c.Taken) {
		return "the time of creation of pod " + c.Name + " is not within the years 0 to 9999"
	}
	return ""
}

// created drops the time zone and the monotonic reading, because every server must store the same value.
func (c CreatePod) created() time.Time { return c.Created.Round(0).UTC() }

func compactObject(raw json.RawMessage) (json.RawMessage, error) {
	var object map[string]json.RawMessage
	if err := json.Unmarshal(raw, &object); err != nil {
		return nil, err
	}
	var b bytes.Buffer
	if err := json.Compact(&b, raw); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}
