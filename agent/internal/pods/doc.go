// Package pods runs the pods of a plain host: supervisor starts, restarts and stops their containers, and probe runs their probes
// and hooks.
//
// It may import the folders up to pipeline, in the order of docs/ARCHITECTURE.md.
package pods
