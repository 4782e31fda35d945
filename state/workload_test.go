package state

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"
)

// A workload generates commands for a mesh with enough pods to split and merge the nodes of the B-trees, and a pod CIDR that fills up.
// TestResultsMatchTheFirstRelease pins what it generates, so don't change it.
type workload struct {
	*rand.Rand
	step int
}

// workloadNodes include names that are prefixes of each other.
var workloadNodes = []string{"a", "a-1", "a.1", "a1", "b", "bb"}

func newWorkload(seed uint64) *workload { return &workload{Rand: rand.New(rand.NewPCG(seed, 4))} }

func pick[T any](w *workload, from ...T) T { return from[w.IntN(len(from))] }

// next returns a proposal ID, at times a used one, and a command that usually fits v.
func (w *workload) next(v View) (string, Command) {
	w.step++
	id := w.step
	if w.IntN(30) == 0 {
		id = w.IntN(w.step)
	}
	return fmt.Sprintf("p-%d", id), w.command(v)
}

func (w *workload) command(v View) Command {
	node, now := pick(w, workloadNodes...), time.Unix(int64(w.step), 0)
	_, known := v.Node(node)
	e, _ := v.Enrolment(node)
	tokenID := fmt.Sprintf("t-%d", w.step/10)
	_, hasToken := v.Token(tokenID)
	pods, open := v.Pods(), v.OpenMigrations()
	switch {
	case !v.PodCIDR().IsValid():
		return SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/26"), PodCIDR6: netip.MustParsePrefix("fd00::/64")}
	case v.Reign().Term == 0:
		return Reign{Server: node, Term: 1}
	case e.Removed && !hasToken:
		return CreateToken{ID: tokenID, Hash: testHash("t"), Uses: 1, Created: now, Expires: now.Add(time.Hour)}
	case e.Removed:
		return UseToken{ID: tokenID, Hash: testHash("t"), Node: node, Key: testHash(now.UTC().String()), At: now}
	case !known:
		return RegisterNode{Node{Name: node, Site: node[:1], Capacity: Resources{CPU: pick[int64](w, 0, 3000, 8000), Memory: 16 << 30}}}
	case len(pods) == 0 || w.IntN(4) == 0:
		return w.createPod(node, now)
	case len(open) > 0 && w.IntN(3) == 0:
		return w.advance(v, pick(w, open...), node, now)
	}
	pod := pick(w, pods...)
	switch n := w.IntN(100); {
	case n < 3:
		return ForgetNode{Name: node, DeletePods: w.IntN(2) == 0}
	case n < 10:
		return CordonNode{Name: node, Cordoned: w.IntN(4) == 0}
	case n < 15:
		return DeleteVolume{Name: fmt.Sprintf("v%d", w.IntN(20)), Node: node}
	case n < 30:
		return DeletePod{Name: pod.Name, UID: pod.UID}
	case n < 40:
		return Failover{UID: pod.UID, Epoch: pod.Epoch, From: pod.Node, To: node, Term: 1, At: now}
	case n < 45:
		return StopPod{Name: pod.Name, UID: pod.UID, Stopped: !pod.Stopped}
	case n < 50 || pod.Stopped:
		return RestorePod{UID: pod.UID, Epoch: pod.Epoch, From: pod.Node, To: node, Checkpoint: "c", Taken: now, At: now}
	case n < 53:
		return StartOver{UID: pod.UID, Node: pod.Node, Epoch: pod.Epoch, At: now}
	case n < 56:
		return Abort{Migration: fmt.Sprintf("m-%d", w.step), UID: pod.UID, Epoch: pod.Epoch + 1}
	}
	return Reserve{Migration: fmt.Sprintf("m-%d", w.step), Pod: pod.Name, Source: pod.Node, Target: node}
}

func (w *workload) createPod(node string, now time.Time) Command {
	c := CreatePod{
		Name: fmt.Sprintf("pod%d", w.IntN(200)), UID: fmt.Sprintf("u-%d", w.IntN(1000)), Node: node, Created: now,
		Manifest: json.RawMessage(`{}`), Containers: testContainers,
		Needs:    Needs{CPU: pick[int64](w, 0, 100, 500), Memory: pick[int64](w, 0, 1<<30)},
		Failover: pick(w, FailoverNone, FailoverRestart), Family: pick(w, "", "", IPv4, IPv6),
	}
	if w.IntN(4) == 0 {
		c.Needs.Volumes = []string{fmt.Sprintf("v%d", w.IntN(20))}
	}
	if w.IntN(4) == 0 {
		c.Needs.HostPorts = []HostPort{{Port: uint16(80 + w.IntN(5)), Protocol: pick(w, TCP, UDP), To: 80}}
	}
	if w.IntN(4) == 0 { // also addresses that are never allocated: reserved ones, and ones outside the IPv4 prefix
		addr := fmt.Sprintf(pick(w, "10.88.0.%d", "fd00::10.88.0.%d", "fd00::10.87.0.%d"), w.IntN(70))
		c.Checkpoint, c.Addr = "c", netip.MustParseAddr(addr)
	}
	return c
}

// advance takes an open migration one step further, or ends it.
func (w *workload) advance(v View, g Migration, node string, now time.Time) Command {
	pod, _ := v.Pod(g.Pod)
	switch w.IntN(12) {
	case 0:
		return Abort{Migration: g.ID}
	case 1:
		return Return{Migration: g.ID, Node: g.Target, Ran: w.IntN(2) == 0, At: now}
	case 2, 3:
		return AbortAndFailover{
			Migration: g.ID, UID: g.UID, Epoch: pod.Epoch, From: pod.Node, To: pick(w, node, g.Source), SourceLost: w.IntN(2) == 0, Term: 1, At: now,
		}
	case 4:
		return ForgetNode{Name: g.Source, DeletePods: w.IntN(8) == 0}
	}
	if g.Phase == Reserved {
		return Activate{Migration: g.ID, Node: g.Target, Epoch: g.Epoch}
	}
	return Complete{Migration: g.ID, Node: g.Target}
}
