package sim

// A rarity is something that a good run of the simulation must have met: what never happened was never tested.
type rarity string

// The rarities, in the order in which they are told.
const (
	unknownOutcome    rarity = "unknown_outcome"
	lateApply         rarity = "late_apply"
	appliedAgain      rarity = "duplicate_in_log"
	duplicated        rarity = "message_duplicated"
	strayed           rarity = "message_late"
	linkCut           rarity = "link_cut"
	elections         rarity = "election"
	votersChanged     rarity = "servers_changed"
	agentDied         rarity = "agent_died"
	hostLost          rarity = "host_lost"
	hostSlept         rarity = "host_suspended"
	hostPaused        rarity = "host_paused"
	viewStalled       rarity = "view_stalled"
	clockJumped       rarity = "clock_jumped"
	fenceDied         rarity = "fence_died"
	diskFull          rarity = "disk_full"
	criuDied          rarity = "criu_died"
	restoreFailed     rarity = "restore_failed"
	corrupted         rarity = "image_corrupted"
	moved             rarity = "move_done"
	pagedIn           rarity = "paged_in"
	bereft            rarity = "pages_lost"
	cancelled         rarity = "move_cancelled"
	abortWon          rarity = "abort_beat_activate"
	activateWon       rarity = "activate_beat_abort"
	groupActivated    rarity = "group_activated"
	groupAborted      rarity = "group_aborted_when_frozen"
	ranEarly          rarity = "resumed_before_activate"
	pagedEarly        rarity = "post_copy_resumed_before_activate"
	groupEarly        rarity = "group_resumed_before_activate"
	recalled          rarity = "armed_move_recalled_and_aborted"
	disarmedByLeader  rarity = "armed_target_lost"
	disarmedByTarget  rarity = "armed_target_rebooted"
	disarmedUnchanged rarity = "disarmed_before_handover"
	meshRestored      rarity = "mesh_restored"
	restoreForgot     rarity = "restore_lost_an_answered_entry"
	returned          rarity = "move_returned"
	movesTakenUp      rarity = "move_taken_up_from_journal"
	begunAgain        rarity = "move_begun_again"
	foundRunning      rarity = "found_running_after_restart"
	failedOver        rarity = "failover"
	failedOverMove    rarity = "failover_during_move"
	revived           rarity = "frozen_copy_revived"
	refusedFailover   rarity = "failover_of_earlier_reign_refused"
	startedOver       rarity = "started_over"
	startedOffline    rarity = "started_without_mesh"
	lossReported      rarity = "loss_reported"
	leaseRefused      rarity = "lease_refused"
	fenceFired        rarity = "fence_fired"
	fenceFiredAlone   rarity = "fence_fired_without_agent"
	fenceThawed       rarity = "fence_thawed"
	wokeElsewhere     rarity = "woke_after_a_move"
	wokeAfterReboot   rarity = "woke_after_a_reboot"
	wokeDuringMove    rarity = "woke_during_a_move"
	mutedAlone        rarity = "muted_without_fence"
)

// Rare lists all rarities.
func rare() []rarity {
	return []rarity{
		unknownOutcome, lateApply, appliedAgain, duplicated, strayed, linkCut, elections, votersChanged,
		agentDied, hostLost, hostSlept, hostPaused, viewStalled, clockJumped, fenceDied, diskFull, criuDied, restoreFailed, corrupted,
		moved, pagedIn, bereft, cancelled, abortWon, activateWon, groupActivated, groupAborted, returned, movesTakenUp, begunAgain, foundRunning,
		ranEarly, pagedEarly, groupEarly, recalled, disarmedByLeader, disarmedByTarget, disarmedUnchanged, meshRestored, restoreForgot,
		failedOver, failedOverMove, revived, refusedFailover, startedOver, startedOffline, lossReported,
		leaseRefused, fenceFired, fenceFiredAlone, fenceThawed, mutedAlone,
		wokeElsewhere, wokeAfterReboot, wokeDuringMove,
	}
}

// rarities counts them.
type rarities map[rarity]int

func (r rarities) add(x rarity) { r[x]++ }
