package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Finalizer holds a deleted Migration until its move is rolled back or finished.
const Finalizer = "drover.dev/move"

// EvictionLabel has the value "true" on a Migration that drover created in place of an eviction.
const EvictionLabel = "drover.dev/eviction"

// MaxPods is how many pods a selector may match.
const MaxPods = 256

// Migration moves running pods of its namespace to another node or cluster. Deleting it cancels the move.
type Migration struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec   MigrationSpec   `json:"spec"`
	Status MigrationStatus `json:"status,omitzero"`
}

// MoveID returns the ID of the Migration's move in the mesh.
func (m *Migration) MoveID() string { return "m-" + string(m.UID) }

// MigrationList is a list of Migrations.
type MigrationList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`

	Items []Migration `json:"items"`
}

// MigrationSpec says what to move, and where. It is immutable. Exactly one of Pod and Selector is set.
type MigrationSpec struct {
	// Pod is the name of the pod.
	Pod string `json:"pod,omitempty"`
	// PodUID keeps the Migration from moving a later pod of the same name.
	PodUID types.UID `json:"podUID,omitempty"`
	// Selector chooses among the pods that run when the Migration starts. Each gets a Migration of its own.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	Target   Target                `json:"target,omitzero"`
	// Together moves the selector's pods as one group: either all arrive, with one cutover, or all stay.
	Together bool `json:"together,omitempty"`
	// Group is set by drover, to the ID of the group in the mesh that decides this pod's move.
	Group string `json:"group,omitempty"`
	// Mode is stop-copy, pre-copy, post-copy or hybrid.
	Mode string `json:"mode,omitempty"`
	// DowntimeBudget is how long the final memory transfer should take at most.
	DowntimeBudget *metav1.Duration `json:"downtimeBudget,omitempty"`
	// Handover is auto, early or committed.
	Handover string `json:"handover,omitempty"`
	// DryRun only checks the move and estimates its cost.
	DryRun bool `json:"dryRun,omitempty"`
	// TTLSecondsAfterFinished is how long a finished Migration is kept. If it is nil, the Migration stays.
	TTLSecondsAfterFinished *int32 `json:"ttlSecondsAfterFinished,omitempty"`
}

// Target restricts where a pod may go. If it is empty, that is any other node of the pod's cluster.
type Target struct {
	Cluster      string            `json:"cluster,omitempty"`
	Node         string            `json:"node,omitempty"`
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
}

// MigrationStatus is the progress and the outcome of a Migration.
type MigrationStatus struct {
	Phase Phase `json:"phase,omitempty"`
	// Reason and Message explain the phase, and Fix says what to do about a failure.
	Reason     Reason             `json:"reason,omitempty"`
	Message    string             `json:"message,omitempty"`
	Fix        string             `json:"fix,omitempty"`
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// PodUID is the UID of the source's Pod object.
	PodUID types.UID `json:"podUID,omitempty"`
	// Source is set by the agent that carries the Migration out, before it does anything else.
	Source Place `json:"source,omitzero"`
	Target Place `json:"target,omitzero"`
	// TargetPod is the name of the Pod object on the target, once the pod has moved.
	TargetPod string `json:"targetPod,omitempty"`
	Mode      string `json:"mode,omitempty"`
	// Step is the step that is running, and Steps are all that have begun.
	Step  string `json:"step,omitempty"`
	Steps []Step `json:"steps,omitempty"`

	// Cost is what a finished move took, and Estimate what a dry run expects.
	Cost     *Cost `json:"cost,omitempty"`
	Estimate *Cost `json:"estimate,omitempty"`
	// Warnings say what the move does not keep.
	Warnings []string  `json:"warnings,omitempty"`
	Refusals []Refusal `json:"refusals,omitempty"`
	// Pods are those that the selector matched.
	Pods []SelectedPod `json:"pods,omitempty"`

	StartTime      *metav1.Time `json:"startTime,omitempty"`
	CompletionTime *metav1.Time `json:"completionTime,omitempty"`
}

// Phase summarizes the status of a Migration.
type Phase string

// The phases. A Migration that no agent has seen has none.
const (
	Pending   Phase = "Pending"   // the move waits for its turn
	Running   Phase = "Running"   // the move or the dry run is in progress
	Succeeded Phase = "Succeeded" // the pod runs on the target
	Feasible  Phase = "Feasible"  // a dry run found no obstacle
	Refused   Phase = "Refused"   // the move did not start
	Failed    Phase = "Failed"    // the move started and did not succeed
	Cancelled Phase = "Cancelled" // the Migration or its pod was deleted
)

// Finished reports whether the phase is final.
func (p Phase) Finished() bool { return p != "" && p != Pending && p != Running }

// OK reports whether the Migration has done what it was asked to.
func (p Phase) OK() bool { return p == Succeeded || p == Feasible }

// Reason is the machine-readable cause of a phase. Conditions and events use it too.
type Reason string

// The reasons.
const (
	ReasonQueued        Reason = "Queued"
	ReasonStarted       Reason = "Started"
	ReasonMoved         Reason = "Moved"
	ReasonCanMove       Reason = "CanMove"
	ReasonCannotMove    Reason = "CannotMove"
	ReasonAlreadyMoving Reason = "AlreadyMoving"
	ReasonInvalid       Reason = "Invalid"
	ReasonNotFound      Reason = "NotFound"
	ReasonUnavailable   Reason = "Unavailable"
	ReasonRolledBack    Reason = "RolledBack"
	ReasonCancelled     Reason = "Cancelled"
	ReasonPodDeleted    Reason = "PodDeleted"
	ReasonError         Reason = "Error"
)

// The types of conditions.
const (
	ConditionProgressing = "Progressing" // the Migration has not finished
	ConditionComplete    = "Complete"    // it is Succeeded or Feasible
	ConditionFailed      = "Failed"      // it is Refused, Failed or Cancelled
)

// Place is a node of a cluster.
type Place struct {
	Cluster string `json:"cluster,omitempty"`
	Node    string `json:"node,omitempty"`
}

// String returns "cluster/node", or the part that is known.
func (p Place) String() string {
	if p.Cluster == "" || p.Node == "" {
		return p.Cluster + p.Node
	}
	return p.Cluster + "/" + p.Node
}

// Step is one step of a move.
type Step struct {
	Name string `json:"name"`
	// State is started, progress, done, failed or undone.
	State string `json:"state"`
	// Node is where the step runs.
	Node       string          `json:"node,omitempty"`
	Duration   metav1.Duration `json:"duration,omitzero"`
	BytesDone  int64           `json:"bytesDone,omitempty"`
	BytesTotal int64           `json:"bytesTotal,omitempty"`
	Note       string          `json:"note,omitempty"`
}

// Cost is the measured or expected cost of a move.
type Cost struct {
	Downtime  metav1.Duration `json:"downtime"`
	Duration  metav1.Duration `json:"duration"`
	BytesSent int64           `json:"bytesSent"`
	// Rounds is the number of pre-copy rounds.
	Rounds int32 `json:"rounds,omitempty"`
}

// Refusal is one reason why a pod can't move.
type Refusal struct {
	// Subject is the process, container or node that the reason is about.
	Subject string `json:"subject,omitempty"`
	Reason  string `json:"reason"`
	Fix     string `json:"fix,omitempty"`
}

// SelectedPod is a pod that a selector matched, and the state of its own Migration.
type SelectedPod struct {
	Name string    `json:"name"`
	UID  types.UID `json:"uid"`
	// Node is the target that was chosen for a pod that moves together with the others.
	Node string `json:"node,omitempty"`
	// Migration is empty until it is the pod's turn.
	Migration string `json:"migration,omitempty"`
	Phase     Phase  `json:"phase,omitempty"`
	Message   string `json:"message,omitempty"`
}
