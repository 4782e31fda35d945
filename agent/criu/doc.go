// Package criu checkpoints and restores running pods with CRIU.
//
// A dump leaves the pod's processes alive, held only by the cgroup freezer. So the frozen copy stays frozen without any
// process running, and a thaw resumes it with every connection intact. A restore stops at a gate when everything is
// restored but nothing runs yet. It waits there, without a time limit, until some process resumes or cancels it.
//
// A lazy dump leaves private anonymous memory out of the images. That memory can be read from the frozen pod, and is
// supplied to the restored pod on demand. Shared memory can be left out too; the caller of the restore provides it in
// memfds, which become the pod's.
//
// A dump or a restore outlives the process that started it. AwaitDump and OpenRestore find it again.
package criu
