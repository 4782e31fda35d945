package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/state"
)

// options are those of a pod's move: what its caller asks for goes before what the pod says, and that before the defaults.
func options(manifests driver.Manifests, p state.Pod, o api.MoveOptions) (migrate.Mode, migrate.Terms, error) {
	what := "moving " + p.Name
	says, err := manifests.Settings(p)
	if err != nil {
		return "", migrate.Terms{}, fmt.Errorf("%s: reading its manifest: %w", what, err)
	}

	mode := migrate.Mode(cmp.Or(o.Mode, says.Mode, string(migrate.DefaultMode)))
	t := migrate.Terms{
		OnDivergence: converge.Answer(cmp.Or(o.OnDivergence, says.OnDivergence)),
		Budget:       cmp.Or(o.Budget, says.Budget), Bandwidth: o.Bandwidth, Timeout: o.Timeout, Stall: o.Stall, FilesLast: o.FilesLast,
	}
	t.Insists = o.Mode != "" || says.Mode != "" || t.Budget != 0 || t.OnDivergence != "" && t.OnDivergence != converge.AnswerFreeze
	refused := &api.Error{Code: api.InvalidArgument, What: what}
	if !slices.Contains(migrate.Modes(), mode) {
		refused.Violations = append(refused.Violations, api.Violation{Field: "mode", Why: notOneOf(mode, migrate.Modes())})
	}
	if all := converge.Answers(); t.OnDivergence != "" && !slices.Contains(all, t.OnDivergence) {
		refused.Violations = append(refused.Violations, api.Violation{Field: "on-divergence", Why: notOneOf(t.OnDivergence, all)})
	}
	if p.NeedsLease() {
		refused.Violations = append(refused.Violations, failoverConflicts(mode, t.OnDivergence)...)
	}
	for _, n := range []struct {
		field string
		below bool
	}{
		{"downtime-budget", t.Budget < 0}, {"bandwidth", t.Bandwidth < 0}, {"timeout", t.Timeout < 0}, {"stall-timeout", t.Stall < 0},
	} {
		if n.below {
			refused.Violations = append(refused.Violations, api.Violation{Field: n.field, Why: "is below zero"})
		}
	}
	if len(refused.Violations) > 0 {
		return "", migrate.Terms{}, refused
	}
	return mode, t, nil
}

// notOneOf says that a word is none of those.
func notOneOf[T ~string](word T, of []T) string {
	var all []string
	for _, one := range of {
		all = append(all, string(one))
	}
	return fmt.Sprintf("%q is none of %s", word, strings.Join(all, ", "))
}

// failoverConflicts is what of a move would make the pod depend on two nodes at a time, which one with a failover policy must not: the
// loss of either would be that of the pod, and the policy promises that it survives the loss of any.
func failoverConflicts(mode migrate.Mode, answer converge.Answer) (all []api.Violation) {
	const why = " leaves memory behind, until it has crossed the loss of either node is the loss of the pod, and the pod's failover policy " +
		"(drover.dev/failover) promises otherwise; "
	if mode == migrate.PostCopy || mode == migrate.Hybrid {
		all = append(all, api.Violation{Field: "mode", Why: string(mode) + why + "pre-copy doesn't"})
	}
	if answer == converge.AnswerHybrid {
		all = append(all, api.Violation{Field: "on-divergence", Why: string(answer) + why + "throttle, freeze and fail don't"})
	}
	return all
}
