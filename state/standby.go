package state

import (
	"fmt"
	"time"
)

// A Standby is a periodically refreshed checkpoint of a running pod, stored on another node. It must not be modified.
type Standby struct {
	// To is the requested node or site, or "" for any. If the pod runs on that node, another node stores the standby.
	To string `json:"to,omitempty"`
	// Every is the refresh interval.
	Every time.Duration `json:"every"`
	// CommitsOutput means that the pod's output is held back until a standby includes it.
	CommitsOutput bool `json:"commitsOutput,omitempty"`
	// ForAlarm means that the mesh asked for it, see [Protect].
	ForAlarm bool `json:"forAlarm,omitempty"`
	// Run counts how often such a pod was stopped. A standby of an earlier run lacks that run's last output.
	Run int `json:"run,omitempty"`
	// Checkpoint names the latest complete standby, which Node stores. Both are "" while there is none.
	Checkpoint string `json:"checkpoint,omitempty"`
	Node       string `json:"node,omitempty"`
	// Epoch is the pod's epoch when the checkpoint was taken.
	Epoch uint64 `json:"epoch,omitempty"`
	// Taken is the checkpoint's time, and Paused how long the pod was frozen for it.
	Taken  time.Time     `json:"taken,omitzero"`
	Paused time.Duration `json:"paused,omitempty"`
}

// The bounds of Standby.Every.
const (
	MinStandby     = time.Second
	MaxStandby     = 24 * time.Hour
	DefaultStandby = 30 * time.Second
	// MaxCommit is the longest interval with CommitsOutput. Users and TCP peers wait that long for output.
	MaxCommit = 10 * time.Second
)

// CommitsOutput reports whether the pod's output is held back until a standby includes it.
func (p Pod) CommitsOutput() bool { return p.Standby != nil && p.Standby.CommitsOutput }

// refusal returns why the standby settings are invalid, or "".
func (s *Standby) refusal() string {
	switch {
	case s == nil:
		return ""
	case s.ForAlarm:
		return "only the mesh asks for a standby because of an alarm"
	case s.Every < MinStandby || s.Every > MaxStandby:
		return fmt.Sprintf("a standby can't be renewed every %s: from %s to %s is possible", s.Every, MinStandby, MaxStandby)
	case s.CommitsOutput && s.Every > MaxCommit:
		return fmt.Sprintf("what the pod sends would wait %s for its standby: %s at most are possible", s.Every, MaxCommit)
	case s.To != "":
		return checkName("node or site of the standby", s.To)
	}
	return ""
}

// settings returns a copy with the settings only, and no checkpoint.
func (s *Standby) settings() *Standby {
	if s == nil {
		return nil
	}
	return &Standby{To: s.To, Every: s.Every, CommitsOutput: s.CommitsOutput, ForAlarm: s.ForAlarm, Run: s.Run}
}

// recoveryOrigin returns what a pod restarts from when its state is lost: its standby if its policy says so, or else its image.
func (p Pod) recoveryOrigin(to, checkpoint string) (o Origin, reason string) {
	if p.Failover != FailoverStandby {
		if checkpoint != "" {
			return o, "pod " + p.Name + " begins anew from its image: its policy is " + string(p.Failover)
		}
		return Origin{Kind: OriginImage}, ""
	}
	s := p.Standby
	if s == nil || s.Checkpoint == "" || s.Checkpoint != checkpoint || s.Node != to {
		return o, fmt.Sprintf("pod %s goes on from its latest standby alone, and that isn't %q at %s", p.Name, checkpoint, to)
	}
	return Origin{Kind: OriginStandby, Checkpoint: checkpoint, Taken: s.Taken}, ""
}
