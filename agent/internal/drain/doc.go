// Package drain moves all pods off a node, and back.
package drain
