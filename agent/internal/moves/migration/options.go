package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/state"
)

// options returns the mode and options of a move. The caller's choice overrides the pod's annotations, which override the
// defaults.
func options(manifests driver.Manifests, p state.Pod, o api.MoveOptions) (migrate.Mode, migrate.Terms, error) {
	what := "moving " + p.Name
	settings, err := manifests.Settings(p)
	if err != nil {
		return "", migrate.Terms{}, fmt.Errorf("%s: reading its manifest: %w", what, err)
	}

	mode := migrate.Mode(cmp.Or(o.Mode, settings.Mode, string(migrate.DefaultMode)))
	terms := migrate.Terms{
		OnDivergence: converge.Answer(cmp.Or(o.OnDivergence, settings.OnDivergence)),
		Handover:     migrate.Handover(cmp.Or(o.Handover, settings.Handover)),
		Budget:       cmp.Or(o.Budget, settings.Budget), Bandwidth: o.Bandwidth, Timeout: o.Timeout, Stall: o.Stall, FilesLast: o.FilesLast,
	}
	accepted := settings.Accept.With(preserve.Accepted(o.Accept))
	terms.Accept, terms.Restart = string(accepted), settings.Restart
	terms.Insists = o.Mode != "" || settings.Mode != "" || terms.Budget != 0 || terms.OnDivergence != "" && terms.OnDivergence != converge.AnswerFreeze
	refused := &api.Error{Code: api.InvalidArgument, What: what}
	if !slices.Contains(migrate.Modes(), mode) {
		refused.Violations = append(refused.Violations, api.Violation{Field: "mode", Why: notOneOf(mode, migrate.Modes())})
	}
	if all := converge.Answers(); terms.OnDivergence != "" && !slices.Contains(all, terms.OnDivergence) {
		refused.Violations = append(refused.Violations, api.Violation{Field: "on-divergence", Why: notOneOf(terms.OnDivergence, all)})
	}
	if all := migrate.Handovers(); terms.Handover != "" && !slices.Contains(all, terms.Handover) {
		refused.Violations = append(refused.Violations, api.Violation{Field: "handover", Why: notOneOf(terms.Handover, all)})
	}
	if why := accepted.Check(); why != "" {
		refused.Violations = append(refused.Violations, api.Violation{Field: "accept", Why: why})
	}
	if p.NeedsLease() {
		refused.Violations = append(refused.Violations, failoverConflicts(mode, terms.OnDivergence)...)
	}
	for _, n := range []struct {
		field    string
		negative bool
	}{
		{"downtime-budget", terms.Budget < 0}, {"bandwidth", terms.Bandwidth < 0}, {"timeout", terms.Timeout < 0}, {"stall-timeout", terms.Stall < 0},
	} {
		if n.negative {
			refused.Violations = append(refused.Violations, api.Violation{Field: n.field, Why: "must not be negative"})
		}
	}
	if len(refused.Violations) > 0 {
		return "", migrate.Terms{}, refused
	}
	return mode, terms, nil
}

// notOneOf returns the message for a value that is not among the allowed ones.
func notOneOf[T ~string](value T, allowed []T) string {
	var all []string
	for _, one := range allowed {
		all = append(all, string(one))
	}
	return fmt.Sprintf("%q is not one of %s", value, strings.Join(all, ", "))
}

// failoverConflicts rejects options that would make a pod with a failover policy depend on two nodes at once. Losing either
// would lose the pod, but the policy promises that it survives the loss of any node.
func failoverConflicts(mode migrate.Mode, answer converge.Answer) (all []api.Violation) {
	const why = " leaves memory on the source, so losing either node before it is sent would lose the pod. That conflicts with " +
		"the pod's failover policy (drover.dev/failover); use "
	if mode == migrate.PostCopy || mode == migrate.Hybrid {
		all = append(all, api.Violation{Field: "mode", Why: string(mode) + why + "pre-copy"})
	}
	if answer == converge.AnswerHybrid {
		all = append(all, api.Violation{Field: "on-divergence", Why: string(answer) + why + "throttle, freeze or fail"})
	}
	return all
}
