// Package pods runs the pods of a plain host: supervisor starts, restarts and stops their containers, probe runs their probes
// and hooks, and sleeper puts idle ones to sleep.
//
// It may import the folders up to pipeline, in the order of docs/ARCHITECTURE.md.
package pods
