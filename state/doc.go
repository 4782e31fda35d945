// Package state is the vocabulary of the mesh and the one machine that decides placement: which node
// owns a pod, at which epoch, and which migration may change that.
//
// Everything here is pure. A [Machine] takes a [Command] and answers with a [Result]; it has no clock,
// goroutine or I/O, so every server that applies the same commands in the same order holds the same
// state. Package state/quorum supplies that order.
//
// Three rules hold whatever commands arrive, however often and in whichever order:
//
//   - a pod has exactly one owner, and an epoch of it never has two;
//   - epochs only grow;
//   - of Activate, Abort and AbortAndFailover of one migration, the first wins and the others are refused for ever;
//   - a pod is taken from its node, without that node's word, only by the leader whose reign is the latest in the log.
//
// A node runs a pod only while the committed state names it the owner at the epoch it knows, see
// [View.Owns]; a pod that others may take over only under a [Lease], too.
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
