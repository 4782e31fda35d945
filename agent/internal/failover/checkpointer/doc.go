// Package checkpointer takes full and incremental checkpoints of running pods.
package checkpointer
