// Package target is the target's side of a move: it prepares for a pod, receives it, and releases or discards it.
package target
