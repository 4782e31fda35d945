// Package teardown removes a pod from this node, or stops one that has lost its memory.
package teardown
