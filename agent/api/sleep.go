package api

import (
	"context"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// WakeFailed is the status of a sleeping pod that should wake, and can't.
const WakeFailed = "WakeFailed"

// Sleep says whether a pod sleeps, and why. Only the pod's node knows that.
type Sleep struct {
	AfterS int64 `json:"after_s"` // how long it must be idle, in seconds; 0 if it sleeps only on request
	Asleep bool  `json:"asleep"`

	Since     time.Time `json:"since,omitzero"`
	Bytes     int64     `json:"bytes,omitempty"`      // on disk
	NeedsRoom bool      `json:"needs_room,omitempty"` // it should wake, and waits for a node with enough memory
	Problem   string    `json:"problem,omitempty"`    // why its last wake has failed, for people

	KeptAwakeBy string    `json:"kept_awake_by,omitempty"` // what it did last, for people
	ActiveAt    time.Time `json:"active_at,omitzero"`

	WokenBy string    `json:"woken_by,omitempty"` // for people
	WokeAt  time.Time `json:"woke_at,omitzero"`
	WakeMS  float64   `json:"wake_ms,omitempty"`
}

// SleepPod puts a pod to sleep.
func (c *Client) SleepPod(ctx context.Context, name string) (Pod, error) {
	resp, err := c.sleeping.Sleep(ctx, &droverv1.SleepRequest{Name: name})
	return podFromProto(resp.GetPod()), c.wrapNew(err, "put pods to sleep")
}

// WakePod returns when a pod that may have slept runs.
func (c *Client) WakePod(ctx context.Context, name string) (Pod, error) {
	resp, err := c.sleeping.Wake(ctx, &droverv1.WakeRequest{Name: name})
	return podFromProto(resp.GetPod()), c.wrapNew(err, "wake pods")
}

// Proto returns the pod as the API sends it.
func (p Pod) Proto() *droverv1.Pod { return podToProto(p) }

func sleepToProto(s *Sleep) *droverv1.Sleep {
	if s == nil {
		return nil
	}
	return &droverv1.Sleep{
		AfterSeconds: s.AfterS, Asleep: s.Asleep, Since: timeToProto(s.Since), Bytes: s.Bytes, NeedsRoom: s.NeedsRoom, Problem: s.Problem,
		KeptAwakeBy: s.KeptAwakeBy, ActiveAt: timeToProto(s.ActiveAt), WokenBy: s.WokenBy, WokeAt: timeToProto(s.WokeAt), WakeMs: s.WakeMS,
	}
}

func sleepFromProto(s *droverv1.Sleep) *Sleep {
	if s == nil {
		return nil
	}
	return &Sleep{
		AfterS: s.GetAfterSeconds(), Asleep: s.GetAsleep(), Since: timeFromProto(s.GetSince()), Bytes: s.GetBytes(), NeedsRoom: s.GetNeedsRoom(),
		Problem: s.GetProblem(), KeptAwakeBy: s.GetKeptAwakeBy(), ActiveAt: timeFromProto(s.GetActiveAt()), WokenBy: s.GetWokenBy(),
		WokeAt: timeFromProto(s.GetWokeAt()), WakeMS: s.GetWakeMs(),
	}
}
