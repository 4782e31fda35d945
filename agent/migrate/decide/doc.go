// Package decide makes every decision of a pod's move. It has two state machines that use no clock, goroutine, channel
// or file: a [Source] for the node that the pod leaves, and a [Target] for the node that it moves to. Package migrate
// drives them.
//
// A machine takes one [Input] at a time and returns the [Action]s to carry out, in order. The driver must follow these
// rules:
//
//   - the first input is [Begin];
//   - a record is synced to disk before [Recorded] reports it, and the next agent passes all recorded steps to
//     [RecoverSource] or [RecoverTarget];
//   - a [Note] is reported like a record. If the notes are lost, the driver passes [Rebooted] in their place;
//   - a [Do] runs in the background and ends with exactly one [Done], [Failed] or [Ran]. A machine never has two
//     running at once;
//   - a [Propose] gets either [Answered], with the committed result, or [Unknown];
//   - no input is needed after [Finish].
//
// The same inputs always give the same actions. Duplicate or late inputs change nothing.
//
// # Rules
//
// Each ownership rule of a move is implemented in one place:
//
//	at most one copy runs          Target.mayResume: the target's own Activate or Arm has won, or its group's
//	                               Move.mayThaw: the source's Abort has won, or the target's Return
//	                               Move.mayRevive: the mesh gave the pod back to the frozen copy
//	unknown is not no              core.unknown: a proposal is repeated until it has an answer
//	never act on a read            Source.see: the view makes the source ask, never thaw
//	the journal comes first        core.record: nothing of a step is done before Recorded
//	a promise is true              Source.abort, Target.abort: only an end that has no part in a hand-over gives one
//	a Return is binding            Target.giveBack: once it is recorded, nobody resumes the pod there
//	the copy stays until it runs   Move.mayRetire: the frozen copy is destroyed only when the move is over and
//	                               another node owns the pod
//	only under a lease             core.mayRun, Target.lease, Source.lease: for a pod that others may take over;
//	                               what was won under an earlier lease is proposed again
package decide
