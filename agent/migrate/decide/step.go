package decide

// A Step is something that a driver runs or records for a machine.
type Step string

// The steps of the pipeline. The source goes through all of them; for those that the target runs, it waits for a
// milestone.
const (
	Preflight Step = "preflight"
	Reserve   Step = "reserve"
	Presync   Step = "presync"
	Precopy   Step = "precopy" // send memory in rounds while the pod runs
	Freeze    Step = "freeze"
	Final     Step = "final"
	Restore   Step = "restore" // at the target: restore up to CRIU's post-restore hook; the pod does not run yet
	Activate  Step = "activate"
	Release   Step = "release" // at the target: deliver the buffered packets to the running pod
	Paging    Step = "paging"  // at the target: fetch the pages that the running pod still lacks
	Retire    Step = "retire"  // destroy the frozen copy
)

// What only an [Move.Armable] move has in its journal.
const (
	Handover Step = "handover" // at the source, after Final: tell the target what it must have. From here on it may run the pod
	Ready    Step = "ready"    // at the target, only recorded: Restore and Resume may follow as notes
	Rebooted Step = "rebooted" // never recorded: the driver adds it to a journal whose notes are lost
)

// The last step at the source, when it is not Retire.
const (
	Thaw   Step = "thaw"   // resume the frozen copy, unchanged
	Revive Step = "revive" // resume it after another copy has run, and close its TCP connections
)

// The target's other steps.
const (
	Prepare Step = "prepare" // make space for the pod's data, and buffer its packets
	Resume  Step = "resume"  // let the restored pod run
	Return  Step = "return"  // only recorded, never run: after it the target never resumes the pod
	Fail    Step = "fail"    // stop a pod that can neither continue nor go back, and record why
	Cancel  Step = "cancel"  // kill what was restored, unless it has run; see [Ran]
	Discard Step = "discard" // remove the received data, and send the buffered packets back
	Destroy Step = "destroy" // remove the pod even if it has run, because another node owns it
	Forget  Step = "forget"  // remove what only the move needed
)

// A Milestone is progress that the target reports to the source.
type Milestone string

// The milestones of a take-over. Activated may come at any point after the hand-over.
const (
	Prepared  Milestone = "prepared" // the answer to [Readied]: the pod may be frozen
	Restored  Milestone = "restored"
	Activated Milestone = "activated"
	Resumed   Milestone = "resumed"
	Released  Milestone = "released"
	Paged     Milestone = "paged" // the pod has all its memory
	GaveUp    Milestone = "failed"
)

// A Stage is one row of the pipeline, as the source sees it.
type Stage struct {
	Step Step
	// Until is the milestone that ends a step run by the target, or "" if the source runs the step.
	Until Milestone
	// Only selects the moves that have this step. nil means all.
	Only func(Memory) bool
}

// appliesTo reports whether a move that transfers memory in this way has the step.
func (s Stage) appliesTo(m Memory) bool { return s.Only == nil || s.Only(m) }

// Pipeline returns the stages of a move in order. Preflight changes nothing and is not recorded. Everything up to
// Restore can be undone. Stages that don't apply to a move are skipped.
func Pipeline() []Stage {
	return []Stage{
		{Step: Preflight},
		{Step: Reserve},
		{Step: Presync},
		{Step: Precopy, Only: func(m Memory) bool { return m.Ahead }},
		{Step: Freeze},
		{Step: Final},
		{Step: Restore, Until: Restored},
		{Step: Activate, Until: Activated}, // the point of no return
		{Step: Release, Until: Released},
		{Step: Paging, Until: Paged, Only: func(m Memory) bool { return m.Behind }},
		{Step: Retire},
	}
}
