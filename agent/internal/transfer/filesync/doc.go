// Package filesync sends the changes in a pod's files, and applies them on another node.
package filesync
