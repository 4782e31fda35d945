package migrate

import "context"

// Drill points are where faults can be injected. They are named ROLE.STEP. Both ends have a point before each step of
// the pipeline that they take part in, and these points between steps.
const (
	seized   = "seized"   // at the source: CRIU has seized the processes, but dumped no socket
	dumped   = "dumped"   // at the source: the images are complete
	arm      = "arm"      // at the target: CRIU is ready, and the pod still runs at the source
	gate     = "gate"     // at the target: everything is restored and waiting
	resume   = "resume"   // at the target: Activate or Arm has won, but the pod does not run yet
	complete = "complete" // at the target: the pod runs, but the mesh has not recorded that
)

// reach calls the hooks for a drill point, and returns when they do.
func (c Config) reach(ctx context.Context, p Plan, role Role, step string) {
	point := string(role) + "." + step
	if c.Reach != nil {
		c.Reach(ctx, point)
	}
	if c.ReachPod != nil {
		c.ReachPod(ctx, p.Pod.Name, point)
	}
}
