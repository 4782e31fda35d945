// Package scrub verifies stored layers, checkpoints and standbys, and repairs them.
package scrub
