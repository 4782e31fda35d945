package state

import "github.com/drover-mesh/drover/state/internal/table"

// ReportReadiness is a node's report that some of its pods have become ready or unready. An entry is skipped unless the node owns
// the pod at that epoch. It is idempotent.
type ReportReadiness struct {
	Node string      `json:"node"`
	Pods []Readiness `json:"pods"`
}

// Readiness is one entry of [ReportReadiness].
type Readiness struct {
	UID   string `json:"uid"`
	Epoch uint64 `json:"epoch"`
	Ready bool   `json:"ready,omitempty"`
}

// Kind implements [Command].
func (ReportReadiness) Kind() Kind { return KindReportReadiness }

func (ReportReadiness) requires() (FeatureLevel, string) { return LevelNetwork, "reporting readiness" }

func (c ReportReadiness) apply(m *Machine) Result {
	for _, r := range c.Pods {
		if pod, ok := m.View().PodByUID(r.UID); ok && pod.Node == c.Node && pod.Epoch == r.Epoch && !pod.Deleting {
			m.setReady(r.UID, r.Ready && !pod.Stopped && pod.Kubernetes == nil)
		}
	}
	return Result{OK: true}
}

func (m *Machine) setReady(uid string, ready bool) {
	if ready {
		table.Put(&m.t.ready, uid, uid)
	} else if table.Has(m.t.ready, uid) {
		table.Remove(&m.t.ready, uid)
	}
}

// PodReady reports whether the pod may get new connections from Services. A move keeps it. The command that stops, deletes or
// replaces the pod, or begins a new incarnation, also resets it.
func (v View) PodReady(uid string) bool {
	pod, _ := v.PodByUID(uid)
	return v.PodServing(uid) && !pod.Deleting
}

// PodServing is like [View.PodReady], but from [LevelWorkloads] on, a pod that is being deleted keeps its last readiness.
func (v View) PodServing(uid string) bool { return table.Has(v.t.ready, uid) }
