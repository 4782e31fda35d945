package cluster

import (
	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate"
)

// APIRefusals converts preflight refusals to their API form.
func APIRefusals(refusals []migrate.Refusal) []api.Refusal {
	var all []api.Refusal
	for _, r := range refusals {
		all = append(all, api.Refusal(r))
	}
	return all
}

// Unchanged adds "nothing was changed" to the error of a refused move.
func Unchanged(err error) error {
	e := api.AsError(err)
	if e.Cure == "" {
		return e.WithCure("nothing was changed")
	}
	return e.WithCure("nothing was changed; " + e.Cure)
}
