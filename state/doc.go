// Package state defines the mesh's records and the state machine that decides placement: which node owns a pod, at which epoch,
// and which migration may change that.
//
// The package is pure. A [Machine] applies a [Command] and returns a [Result]. It has no clock, goroutine or I/O, so servers that
// apply the same commands in the same order hold the same state. Package state/quorum supplies that order. The tables are
// copy-on-write B-trees with indexes, so a command's cost depends on what it changes, and a [View] is free.
//
// These invariants hold for any commands, in any order and with any duplicates:
//
//   - A pod has exactly one owner, and no epoch ever has two.
//   - Epochs only grow.
//   - The first Activate, Abort or AbortAndFailover of a migration wins, and the others are always refused.
//   - Only the leader of the latest term in the log can take a pod from its node without that node's consent.
//
// A node runs a pod only while the committed state names it the owner at the epoch it knows, see [View.Owns], or while it is the target of
// an armed migration whose source has handed the pod over, see [Arm]. A pod that can be failed over also needs a [Lease].
//
// # Feature levels
//
// Decoding is strict: an agent stops at a command or field that it doesn't know, because skipping it would fork the state. So nothing
// new may enter the log until every member understands it, which is what the mesh's [FeatureLevel] records. To add a command or field:
//
//  1. Add a level after the last released one, and make it [MaxFeatureLevel].
//  2. Give the command a requires method that returns the level and a name for the feature. For a new field, tag it omitempty or
//     omitzero and return the level only when it is set, as [UseToken] does. Add a new command to everyCommand in the tests.
//  3. Keep new snapshot fields empty, and the results of existing commands unchanged, below that level. The text of a refusal is
//     part of the result.
//
// Package state/quorum passes every command through [View.Gate] before it reaches the log. Below the level, the proposer gets an
// ordinary refusal that says what to upgrade. A feature that needs no command, such as a new call between agents, asks [View.Require].
package state
