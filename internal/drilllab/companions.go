package drilllab

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// companions is how many more pods a lab runs for a scenario that moves a group.
const companions = 2

// RunCompanions starts copies of the subject, with the labels that the scenario's moves select. It starts none if no move does.
func (m *Mesh) RunCompanions(ctx context.Context, s Subject, site string, drill scenario.Scenario) error {
	selected, err := groupLabels(drill)
	if len(selected) == 0 {
		return err
	}
	for i := range companions {
		s.pod.Name, s.pod.Labels = fmt.Sprintf("companion-%d", i+1), selected
		if _, err := m.Run(ctx, s, site); err != nil {
			return err
		}
	}
	return nil
}

// groupLabels returns the labels that the moves of a scenario select.
func groupLabels(drill scenario.Scenario) (labels.Set, error) {
	var selected labels.Set
	for step := range drill.Unrolled() {
		if step.Move != nil {
			set, err := labels.ConvertSelectorToLabelsMap(step.Move.With)
			if err != nil {
				return nil, fmt.Errorf("in a lab, move.with must have the form key=value: %w", err)
			}
			selected = labels.Merge(selected, set)
		}
	}
	return selected, nil
}
