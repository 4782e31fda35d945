package manifest

import (
	"errors"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/yamlfile"
)

// APIError converts an error of [Parse] for the user. Each mistake becomes a violation whose field is FILE:LINE: PATH.
func APIError(err error) *api.Error {
	e := &api.Error{Code: api.InvalidArgument, Why: "the manifests are not valid", Cure: "nothing was changed", Err: err}
	for _, m := range Mistakes(err) {
		where := (&yamlfile.Error{File: m.File, Line: m.Line, Path: m.Path}).Error()
		e.Violations = append(e.Violations, api.Violation{Field: strings.TrimSuffix(where, ": "), Why: strings.TrimPrefix(m.Error(), where)})
	}
	if _, ok := errors.AsType[skippable](err); ok {
		e.Cure += "; --skip-unsupported leaves out the kinds that drover does not support"
	}
	if len(e.Violations) == 0 {
		e.Why = err.Error()
	}
	return e
}
