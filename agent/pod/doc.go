// Package pod runs pods on an OCI runtime. It turns a Kubernetes manifest into containers; freezes, thaws and kills
// them; keeps their output and exit codes; and finds them again after the agent restarts.
//
// Each container runs under runc and conmon. conmon runs in its own session and holds the container's standard streams
// and exit code, so a pod is not affected when the agent stops or is killed. All state that must outlive the agent is
// in files, one directory per pod.
//
// The package does not dump or restore. Checkpoint and Restore return the information that those steps need.
package pod
