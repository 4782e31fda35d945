package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// An AlarmSource says what raised an alarm. Only the same source ends it.
type AlarmSource string

// The sources.
const (
	FromWatch  AlarmSource = "watch"  // the agent's own measurements
	FromHook   AlarmSource = "hook"   // the program in the node's configuration
	FromSignal AlarmSource = "signal" // drover node signal
)

// Limits on a node's alarms.
const (
	MaxAlarms       = 16 // from each source
	MaxAlarmMessage = 256
	MaxSuspects     = 256
)

// An Alarm says that a node may fail.
type Alarm struct {
	Source  AlarmSource `json:"source,omitempty"`
	Name    string      `json:"name,omitempty"`
	Message string      `json:"message,omitempty"`
	Since   time.Time   `json:"since,omitzero"`
	// Expected is the time of the failure, or zero if it is unknown.
	Expected time.Time `json:"expected,omitzero"`
	// Urgent means that pods should leave now.
	Urgent bool `json:"urgent,omitempty"`
	// Suspects are the UIDs of the pods that may be the cause.
	Suspects []string `json:"suspects,omitempty"`
}

// String returns the name, and the message if there is one.
func (a Alarm) String() string {
	if a.Message == "" {
		return a.Name
	}
	return a.Name + ": " + a.Message
}

// Invalid returns why the alarm can't be stored, or "".
func (a Alarm) Invalid() (reason string) {
	switch {
	case a.Source != FromWatch && a.Source != FromHook && a.Source != FromSignal:
		return "the source of the alarm is not known"
	case !encodable(a.Since) || !encodable(a.Expected):
		return "a time of the alarm is not within the years 0 to 9999"
	case len(a.Suspects) > MaxSuspects || slices.ContainsFunc(a.Suspects, func(uid string) bool { return clip(uid, maxNodeText) != uid }):
		return "the alarm names too many pods, or an invalid one"
	}
	return checkName("name of the alarm", a.Name)
}

// Alarmed reports whether the node may fail soon.
func (n Node) Alarmed() bool { return len(n.Alarms) > 0 }

// SetAlarm raises, changes or ends the alarm of a source and name. A changed alarm keeps its Since. It is idempotent.
type SetAlarm struct {
	Node  string `json:"node"`
	Alarm Alarm  `json:"alarm"`
	Clear bool   `json:"clear,omitempty"`
}

// Kind implements [Command].
func (SetAlarm) Kind() Kind { return KindSetAlarm }

func (SetAlarm) requires() (FeatureLevel, string) { return LevelPlacement, "a node alarm" }

func (c SetAlarm) apply(m *Machine) Result {
	n, ok := table.Get(m.t.nodes, c.Node)
	if !ok {
		return refused("%s", unknownNode(c.Node))
	}
	a := c.Alarm
	if reason := a.Invalid(); reason != "" {
		return refused("%s", reason)
	}
	a.Message, a.Since, a.Expected = clip(a.Message, MaxAlarmMessage), canonicalTime(a.Since), canonicalTime(a.Expected)
	var alarms []Alarm
	sameSource := 0
	for _, old := range n.Alarms {
		if old.Source == a.Source && old.Name == a.Name {
			a.Since = old.Since
			continue
		}
		if alarms = append(alarms, old); old.Source == a.Source {
			sameSource++
		}
	}
	if !c.Clear {
		if sameSource >= MaxAlarms {
			return refused("node %s has the limit of %d such alarms", c.Node, MaxAlarms).withHint("clear one first")
		}
		alarms = append(alarms, a)
	}
	slices.SortFunc(alarms, func(a, b Alarm) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Source, b.Source)) })
	n.Alarms = alarms
	m.putNode(n)
	return Result{OK: true}
}

// An Evacuation is the mesh's drain of an alarmed node. It pauses while an operator has uncordoned the node.
type Evacuation struct {
	Started bool `json:"started,omitempty"`
	// OwnsCordon means that the cordon ends with the evacuation. An operator's [CordonNode] takes it over.
	OwnsCordon bool `json:"ownsCordon,omitempty"`
}

// Evacuate starts the evacuation of a node that has an alarm and cordons it, or ends that of a node that has none. It is idempotent.
type Evacuate struct {
	Node string `json:"node"`
	End  bool   `json:"end,omitempty"`
}

// Kind implements [Command].
func (Evacuate) Kind() Kind { return KindEvacuate }

func (Evacuate) requires() (FeatureLevel, string) { return SetAlarm{}.requires() }

func (c Evacuate) apply(m *Machine) Result {
	n, ok := table.Get(m.t.nodes, c.Node)
	switch {
	case !ok:
		return refused("%s", unknownNode(c.Node))
	case c.End == n.Alarmed():
		return refused("the alarms of node %s have changed", c.Node)
	case c.End:
		n.Cordoned, n.Evacuation = n.Cordoned && !n.Evacuation.OwnsCordon, Evacuation{}
	case !n.Evacuation.Started:
		n.Cordoned, n.Evacuation = true, Evacuation{Started: true, OwnsCordon: !n.Cordoned}
	}
	m.putNode(n)
	return Result{OK: true}
}

// Protect gives a pod a standby because of an alarm, or ends such a standby. It never changes one that a user asked for. It is
// idempotent.
type Protect struct {
	UID string `json:"uid"`
	End bool   `json:"end,omitempty"`
}

// Kind implements [Command].
func (Protect) Kind() Kind { return KindProtect }

func (Protect) requires() (FeatureLevel, string) { return SetAlarm{}.requires() }

func (c Protect) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	switch {
	case !ok:
		return refused("there is no pod with the UID %s", c.UID)
	case c.End && pod.Standby != nil && pod.Standby.ForAlarm:
		pod.Standby = nil
	case !c.End && pod.Standby == nil && pod.Needs.Pinned == "" && len(pod.Borrowed) == 0 && m.View().CheckStandby(pod) == "":
		pod.Standby = &Standby{Every: DefaultStandby, ForAlarm: true}
	}
	m.putPod(pod)
	m.settleVolumes(pod.Needs.Volumes...)
	return m.succeed(pod.Name, pod.Migration)
}
