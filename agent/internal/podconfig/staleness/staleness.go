// Package staleness says when a standby is too old, and what a pod's annotations allow drover to do with an old one.
package staleness

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/state"
)

// Prefix begins the annotations. Older agents would reject the pod for an unknown one under drover.dev/.
const Prefix = "standby.drover.dev/"

// The annotations.
const (
	AfterRebootKey = Prefix + "after-reboot"
	OwnerWaitKey   = Prefix + "owner-wait"
	MaxExecKey     = Prefix + "max-exec"
)

const (
	missedUpdates    = 3
	defaultOwnerWait = 5 * time.Minute
	defaultMaxExec   = 10 * time.Minute
	maxDuration      = 24 * time.Hour
)

// After returns the age from which a standby is stale. The minimum allows for the time that it takes to declare a node lost.
func After(s *state.Standby) time.Duration { return max(missedUpdates*s.Every, time.Minute) }

// AlwaysResumes reports whether a pod resumes from its standby after a reboot, even if its files have changed since. With output
// commit, no client has seen those changes.
func AlwaysResumes(p state.Pod) bool {
	return p.CommitsOutput() || annotation(p, AfterRebootKey) == "resume"
}

// OwnerWait returns how long a failover waits for a pod's node that is lost now. A standby from the future has no known age.
func OwnerWait(p state.Pod, now time.Time) time.Duration {
	if p.Failover != state.FailoverStandby || p.CommitsOutput() || now.Sub(p.Standby.Taken).Abs() < After(p.Standby) {
		return 0
	}
	return duration(p, OwnerWaitKey, defaultOwnerWait)
}

// MaxExec returns how long an exec may hold up the updates of a pod's standby, or 0 for no limit.
func MaxExec(p state.Pod) time.Duration {
	if p.Failover != state.FailoverStandby {
		return 0
	}
	return duration(p, MaxExecKey, max(defaultMaxExec, After(p.Standby)))
}

// CheckDuration returns why a value is invalid for OwnerWaitKey or MaxExecKey, or "".
func CheckDuration(value string) string {
	if d, err := time.ParseDuration(value); err != nil || d < 0 || d > maxDuration {
		return fmt.Sprintf("%q is not a duration from 0s to 24h, such as 10m", value)
	}
	return ""
}

func duration(p state.Pod, key string, otherwise time.Duration) time.Duration {
	if d, err := time.ParseDuration(annotation(p, key)); err == nil {
		return d
	}
	return otherwise
}

func annotation(p state.Pod, key string) string {
	var manifest struct {
		Metadata struct {
			Annotations map[string]string `json:"annotations"`
		} `json:"metadata"`
	}
	_ = json.Unmarshal(p.Manifest, &manifest) // it was validated
	return manifest.Metadata.Annotations[key]
}
