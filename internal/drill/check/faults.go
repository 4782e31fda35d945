package check

import (
	"errors"
	"fmt"
	"strings"

	"github.com/drover-mesh/drover/internal/drill/report"
)

// Faults returns the checks that every fault had an effect, and that none remains.
func Faults(faults []report.Fault) []report.Check {
	var missed, remaining []string
	for _, f := range faults {
		if !f.Hit {
			missed = append(missed, strings.TrimSuffix(f.String()+" did not strike: "+f.Detail, ": "))
		}
		if f.Remains() {
			remaining = append(remaining, f.String()+" may remain until its deadline: run `drover drill halt`")
		}
	}
	return []report.Check{
		Verdict("faults-hit", fmt.Sprintf("%d of %d struck", len(faults), len(faults)), summarize(missed)),
		Verdict("faults-healed", "no fault remains", summarize(remaining)),
	}
}

// summarize returns the first few problems as one error, or nil if there are none.
func summarize(problems []string) error {
	const shown = 5
	switch {
	case len(problems) == 0:
		return nil
	case len(problems) > shown:
		return fmt.Errorf("%s; and %d more", strings.Join(problems[:shown], "; "), len(problems)-shown)
	}
	return errors.New(strings.Join(problems, "; "))
}
