package criu

import core "github.com/checkpoint-restore/go-criu/v8/crit/images/criu-core"

// LeaveStopped changes the images so that the restored processes get SIGSTOP before their first instruction. It is idempotent.
func LeaveStopped(images string) error {
	const alive, stopped = 1, 3 // compel/include/uapi/task-state.h
	return changeImages(images, threadPrefix, &core.CoreEntry{}, func(c *core.CoreEntry) edit {
		if c.GetTc().GetTaskState() != alive {
			return kept
		}
		*c.Tc.TaskState = stopped
		return changed
	})
}
