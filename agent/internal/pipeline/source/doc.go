// Package source is the source's side of a move: it inspects, dumps, thaws and retires a pod.
package source
