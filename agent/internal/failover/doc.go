// Package failover brings pods back. It takes checkpoints (checkpointer), replicates them (standby) and verifies them (scrub),
// starts a pod from one (resume), and acts on a reboot or a lost node (recovery). It also exports and imports volumes (archives).
//
// It may import the folders up to pods, in the order of docs/ARCHITECTURE.md.
package failover
