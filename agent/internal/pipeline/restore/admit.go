package restore

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/pipeline/confine"
	"github.com/drover-mesh/drover/agent/migrate"
)

// Admit stages a pod that has arrived asleep, and confines the processes in its images as the restore of a move would. Its wake then
// needs to trust only this node.
func (rs *Restorer) Admit(ctx context.Context, p migrate.Plan, images string, history driver.History) error {
	netns, err := rs.Router.Prepare(ctx, p.Pod, true)
	if err != nil {
		return err
	}
	staged, err := rs.Driver.Stage(ctx, p.Pod, netns, history)
	if err != nil {
		return err
	}
	for _, c := range staged.Bundles() {
		confined, err := confine.Read(c.Config, confine.Profiles)
		if confined.Unconfining = p.Unconfining; err == nil {
			err = criu.Confine(filepath.Join(images, c.Name), confined.Admit)
		}
		if err != nil {
			return fmt.Errorf("container %s: %w", c.Name, err)
		}
	}
	return nil
}
