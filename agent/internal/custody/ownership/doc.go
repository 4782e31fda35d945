// Package ownership checks whether a pod belongs to this node, and locks it for one operation at a time.
package ownership
