package node

import (
	"crypto/rand"
	"strings"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// NewID returns a random identifier for a pod, a move or a mesh: 12 lower-case base32 digits, or 60 bits.
func NewID() string { return strings.ToLower(rand.Text()[:12]) }

// CaptureID is the move id used for taking a checkpoint of a pod. While the directory of that move exists, the pod may
// be frozen for a checkpoint.
func CaptureID(uid string) string { return "capture-" + uid }

// LocalPlan returns the plan for taking a checkpoint of a pod, which stays on this node.
func (n *Node) LocalPlan(p state.Pod) migrate.Plan {
	return migrate.Plan{ID: CaptureID(p.UID), Pod: p, Source: n.Name, Target: n.Name, Mode: migrate.StopCopy}
}

// SleepID names the work directory of the dump with which a pod falls asleep.
func SleepID(uid string) string { return "sleep-" + uid }

// WakeID names the work directory of the restore with which a pod wakes.
func WakeID(uid string) string { return "wake-" + uid }
