// Package resume starts a pod from a checkpoint or a standby.
package resume
