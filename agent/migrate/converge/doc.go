// Package converge decides when the pre-copy rounds of a move end. After each round it chooses between another round and the
// freeze. It also decides what to do with a pod that dirties memory faster than the link can send it.
//
// The package is pure: a round's measurements go in and a decision comes out. It has no clock and no timeout; the caller uses
// its context for that. The number of rounds is still bounded, whatever the pod does (see [Policy.Next]).
package converge
