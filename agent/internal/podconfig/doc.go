// Package podconfig turns ConfigMaps, Secrets and the downward API into the variables and files of a host pod.
//
// It may import the folders up to kernelstate, in the order of docs/ARCHITECTURE.md.
package podconfig
