// Package teardown removes a pod from this node, or ends one that has lost its memory.
package teardown
