package api

import "time"

// Pod is a pod as the mesh and, where it runs, its node know it.
type Pod struct {
	Name       string      `json:"name"`
	Namespace  string      `json:"namespace,omitempty"` // empty for "default"; otherwise Name ends with it
	UID        string      `json:"uid"`
	Containers []Container `json:"containers"` // init containers first
	Address    string      `json:"address"`
	Addresses  []string    `json:"addresses"` // all of them: Address, and an IPv6 address if it has one beside that
	Node       string      `json:"node"`      // the owner
	Site       string      `json:"site"`
	Epoch      uint64      `json:"epoch"`
	Phase      PodPhase    `json:"phase"`
	Status     string      `json:"status"`    // see [Pod.Summary]; a [Client] fills it in
	Migration  string      `json:"migration"` // id of the open migration, or ""
	Created    time.Time   `json:"created"`
	Reason     string      `json:"reason"`   // why the phase is what it is, for people
	Failover   string      `json:"failover"` // what becomes of it when its node is lost: "restart", or "": it waits for it
	Origin     *Origin     `json:"origin,omitempty"`
	Standby    *Standby    `json:"standby,omitempty"` // nil if none is kept
	Sleep      *Sleep      `json:"sleep,omitempty"`
	Manifest   []byte      `json:"-"` // JSON, only from GetPod
}

// Origin says how a pod's present life began, if not with its creation.
type Origin struct {
	Epoch      uint64    `json:"epoch"` // that began then
	From       string    `json:"from"`  // the node that was lost, or that it ran on before it was restored
	Kind       string    `json:"kind"`  // "image": it began anew; "frozen": it went on from the copy that a move had left; "standby", "checkpoint": from that
	Move       string    `json:"move"`  // whose copy it was, or ""
	At         time.Time `json:"at"`
	Reason     string    `json:"reason"`               // why the node was given up, for people
	Lost       string    `json:"lost"`                 // what was lost, for people
	Checkpoint string    `json:"checkpoint,omitempty"` // that it went on from
	Taken      time.Time `json:"taken,omitzero"`       // of when that is
	// Restarted is why it has started on the files of that checkpoint, without its memory.
	Restarted string `json:"restarted,omitempty"`
}

// Standby is what a running pod was a while ago, kept on another node and renewed again and again.
type Standby struct {
	To       string    `json:"to"`             // the node or site that was asked for, "" is any
	EveryS   int64     `json:"every_s"`        // how often it is renewed, in seconds; when asked for, 0 is the default
	Node     string    `json:"node"`           // that has it; "" while there is none
	Taken    time.Time `json:"taken,omitzero"` // of when it is
	PausedMS float64   `json:"paused_ms"`      // for how long the pod stood still for it
	Problem  string    `json:"problem"`        // why it isn't renewed, for people

	CommitsOutput bool    `json:"commits_output"`  // what the pod sends waits until the standby has sent it as well
	OutputWaitsMS float64 `json:"output_waits_ms"` // for so long at most, lately
}

// Container is one of a pod's.
type Container struct {
	Name     string   `json:"name"`
	Init     bool     `json:"init"`
	Image    string   `json:"image"`     // as the manifest names it
	Layers   []string `json:"layers"`    // "sha256:<hex>", the lowest first; not from ListPods
	State    string   `json:"state"`     // Created, Running, Frozen, Sleeping or Exited; "" if only its node knows
	PID      int      `json:"pid"`       // on its node; 0 if it has no process
	ExitCode int      `json:"exit_code"` // of one that has exited
	Restarts int      `json:"restarts"`
	Ready    bool     `json:"ready"` // it runs, and its probes say that it can serve

	ExitReason string `json:"exit_reason,omitempty"` // OOMKilled if its last exit was for lack of memory, also once it has restarted

	LastExit    ContainerExit `json:"last_exit,omitzero"`    // also once it has restarted; zero if it has never exited
	NextRestart time.Time     `json:"next_restart,omitzero"` // set only while it waits to restart

	Sidecar bool `json:"sidecar,omitempty"` // an init container that keeps running; set only together with State
}

// ContainerExit is how and when a container exited.
type ContainerExit struct {
	Reason string    `json:"reason"` // see [ExitReason]
	Code   int       `json:"code"`   // 128 + n after signal n; -1 if the exit was not observed
	At     time.Time `json:"at,omitzero"`
}

// PodPhase is what a pod does now.
type PodPhase string

// The phases of a pod. PodUnknown is what is said of a pod whose node doesn't answer.
const (
	PodPending     PodPhase = "Pending"
	PodRunning     PodPhase = "Running"
	PodFrozen      PodPhase = "Frozen"
	PodMigrating   PodPhase = "Migrating"
	PodTerminating PodPhase = "Terminating"
	PodSucceeded   PodPhase = "Succeeded"
	PodFailed      PodPhase = "Failed"
	PodStopped     PodPhase = "Stopped"
	PodSleeping    PodPhase = "Sleeping"
	PodUnknown     PodPhase = "Unknown"
)

// Status is the state of the mesh in short, as the asked node sees it.
type Status struct {
	Node         string      `json:"node"`
	Site         string      `json:"site"`
	Version      string      `json:"version"`
	Started      time.Time   `json:"started"`
	PodCIDR      string      `json:"pod_cidr"`
	PodCIDR6     string      `json:"pod_cidr6"` // "" if pods have no IPv6
	Overlay      string      `json:"overlay"`   // what carries the packets of pods between nodes: vxlan, wireguard or routed
	Leader       string      `json:"leader"`    // "" while there is none
	Role         string      `json:"role"`      // of this node: leader, follower, candidate, joining or plain
	Servers      []string    `json:"servers"`   // those that vote
	AppliedIndex uint64      `json:"applied_index"`
	NodesAlive   int         `json:"nodes_alive"`
	NodesKnown   int         `json:"nodes_known"`
	PodsHere     int         `json:"pods_here"`
	PodsTotal    int         `json:"pods_total"`
	PodsAsleep   int         `json:"pods_asleep,omitempty"`
	Migrations   []Migration `json:"migrations"` // the open ones
	Problems     []string    `json:"problems"`   // what is wrong, in words

	// These are unset while there is no leader.
	PodsNotReady int               `json:"pods_not_ready,omitempty"`
	Unhealthy    []UnhealthyObject `json:"unhealthy,omitempty"` // at most 250 for each reason

	FeatureLevel       uint32   `json:"feature_level"`        // of the mesh
	LatestFeatureLevel uint32   `json:"latest_feature_level"` // the highest that any node supports; 0 from an agent that predates levels
	UpgradeAvailable   bool     `json:"upgrade_available"`    // see [Upgrader]
	NodesToUpgrade     []string `json:"nodes_to_upgrade"`     // those that keep the mesh from rising to LatestFeatureLevel

	Trust string `json:"trust,omitempty"` // TrustStrict or TrustOpen; empty if not known

	ClockProblem string `json:"clock_problem,omitempty"` // why this node's wall clock seems wrong

	Copies []string `json:"copies,omitempty"` // the names of those that failovers have left, see [SavedCopy]

	StateSaved time.Time `json:"state_saved,omitzero"` // see [StateSavedHeader]

	Drill *RunningDrill `json:"drill,omitempty"`

	BGPSessions []BGPSession `json:"bgp_sessions,omitempty"`

	// These are set only on one of three or more servers.
	LeaseMS     float64 `json:"lease_ms,omitempty"`      // the lease that this server grants as the leader
	ServerRTTms float64 `json:"server_rtt_ms,omitempty"` // the longest round trip to another server
	SafeLeaseMS float64 `json:"safe_lease_ms,omitempty"` // the shortest lease that outlasts an election at that round trip
}

// Migration is a migration as committed, with what its source and target know besides.
type Migration struct {
	ID       string         `json:"id"`
	Pod      string         `json:"pod"`
	From     string         `json:"from"`
	To       string         `json:"to"`
	Epoch    uint64         `json:"epoch"`
	Phase    MigrationPhase `json:"phase"`
	Reason   string         `json:"reason"`
	Step     string         `json:"step"`             // that runs now; "" if unknown
	Report   *Report        `json:"report,omitempty"` // once it is done; only its source knows it
	Warnings Warnings       `json:"warnings"`         // what the move does not keep
	Group    string         `json:"group,omitempty"`  // the ID of the group that the pod moves with

	// Handover is "early" once the target may resume the pod without waiting for the mesh.
	Handover string `json:"handover,omitempty"`
}

// MigrationPhase is a migration's place in its life, as committed.
type MigrationPhase string

// The phases of a migration.
const (
	MigrationReserved   MigrationPhase = "reserved"
	MigrationActivated  MigrationPhase = "activated"
	MigrationDone       MigrationPhase = "done"
	MigrationReturned   MigrationPhase = "returned"
	MigrationFailedOver MigrationPhase = "failedover" // its target was lost after it had taken the pod over
	MigrationAborted    MigrationPhase = "aborted"
)

// Open says whether the migration is still going on.
func (p MigrationPhase) Open() bool { return p == MigrationReserved || p == MigrationActivated }

// Move is a migration that has begun.
type Move struct {
	ID   string `json:"id"`
	Pod  string `json:"pod"`
	From string `json:"from"`
	To   string `json:"to"`
	Mode string `json:"mode"`
}

// Event is something that happened to one step of a migration.
type Event struct {
	Step       string    `json:"step"`
	Node       string    `json:"node"` // where the step runs
	State      StepState `json:"state"`
	MS         float64   `json:"ms"` // since the step began
	BytesDone  int64     `json:"bytes_done"`
	BytesTotal int64     `json:"bytes_total"`        // 0 is unknown
	Note       string    `json:"note"`               // for people, one line
	Round      *Round    `json:"round,omitempty"`    // a round of memory that has ended; only of the step precopy
	CPUPct     float64   `json:"cpu_pct"`            // that the pod has from now on of the processor time that it used: it was throttled, or with 100 let go; 0: no news
	Remaining  int64     `json:"remaining_pages"`    // that the pod runs without, after a resume that did not wait for them
	Warnings   Warnings  `json:"warnings,omitempty"` // that a finished step has found; they are also the end of Note
}

// StepState is what an Event says of its step.
type StepState string

// The states of a step.
const (
	StepStarted  StepState = "started"
	StepProgress StepState = "progress"
	StepDone     StepState = "done"
	StepFailed   StepState = "failed"
	StepUndone   StepState = "undone"
)

// Report is what a finished migration did and cost.
type Report struct {
	ID          string  `json:"id"`
	Pod         string  `json:"pod"`
	From        string  `json:"from"`
	To          string  `json:"to"`
	Mode        string  `json:"mode"`
	Asleep      bool    `json:"asleep,omitempty"` // it has moved without waking; DowntimeMS is how long no packet could have woken it
	DowntimeMS  float64 `json:"downtime_ms"`
	TotalMS     float64 `json:"total_ms"`
	BytesSent   int64   `json:"bytes_sent"`
	FrozenBytes int64   `json:"frozen_bytes"` // of them sent while the pod was frozen
	Steps       []Step  `json:"steps"`

	// Handover is "early" if the pod could resume before the mesh had committed the move, "committed" if not, and "" if it did not move live.
	Handover string `json:"handover,omitempty"`

	Rounds       int     `json:"rounds"`         // of memory, while the pod ran
	ThrottledMS  float64 `json:"throttled_ms"`   // how long the pod was throttled
	LowestCPUPct float64 `json:"lowest_cpu_pct"` // that it had meanwhile, of the processor time that it used before; 100 if it wasn't
	MemoryBytes  int64   `json:"memory_bytes"`   // of its pages at the freeze, those of zeros left out; 0 if they weren't counted
	SavedBytes   int64   `json:"saved_bytes"`    // that would have crossed besides if each page had been sent as it is

	FilesBytes       int64   `json:"files_bytes"`        // of the pod's own files, sent while it ran
	FilesFrozenBytes int64   `json:"files_frozen_bytes"` // of them sent while it was frozen
	FilesFrozenMS    float64 `json:"files_frozen_ms"`    // from the end of the dump until the target had them

	// ClosingConnections is how many connections stay behind: the pod had closed them, and the source finishes them.
	ClosingConnections int `json:"closing_connections"`

	Warnings Warnings `json:"warnings"`        // what the move has not kept
	Notes    Warnings `json:"notes,omitempty"` // the same, where most programs don't care
}

// Step is one step of a finished migration.
type Step struct {
	Name string  `json:"name"`
	MS   float64 `json:"ms"`
}

// Milliseconds is d as events and reports give it: milliseconds with three decimals.
func Milliseconds(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond)) / float64(time.Millisecond)
}
