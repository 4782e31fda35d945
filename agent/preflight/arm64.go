package preflight

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// checkARM finds the state of arm64 processes that CRIU loses. The registers can be in use at any instant, so the CPU decides.
func (sc *scanner) checkARM(p *process) error {
	has := func(feature string) bool { return slices.Contains(sc.armFeatures, feature) }
	if len(sc.armFeatures) == 0 || p.exited() {
		return nil
	}
	if has("sve") {
		sc.relies(p, preserve.ScalableVectors)
	}
	if has("bti") {
		sc.relies(p, preserve.BranchTargets)
	}
	if has("sme") {
		sc.refuse(p, "boot its host with arm64.nosme", "it may use the CPU's SME registers, which a move would lose")
	}
	list := "maps"
	if has("mte") || has("gcs") { // only this list has the flags, and it takes longer
		list = "smaps"
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.pid, list))
	for _, r := range unmovableMappings(string(text)) {
		sc.refuse(p, r.fix, "%s", r.reason)
	}
	return err
}

type unmovable struct{ reason, fix string }

// unmovableMappings returns what is wrong with the mappings in an arm64 process's maps or smaps.
func unmovableMappings(list string) (found []unmovable) {
	const addressBits = 48 // TASK_SIZE_MAX in compel/arch/aarch64/src/lib/infect.c
	add := func(is bool, u unmovable) {
		if is && !slices.Contains(found, u) {
			found = append(found, u)
		}
	}
	for line := range strings.Lines(list) {
		switch name, rest, _ := strings.Cut(line, " "); {
		case name == "VmFlags:":
			flags := strings.Fields(rest)
			add(slices.Contains(flags, "mt"), unmovable{"it has tagged memory (MTE), whose tags would be lost", "run it without memory tagging"})
			add(slices.Contains(flags, "ss"), unmovable{"it has a guarded control stack (GCS), which would be lost", "run it without GCS"})
		case !strings.HasSuffix(name, ":"):
			_, end := bounds(name)
			add(end > 1<<addressBits, unmovable{"it has memory at addresses of more than 48 bits, which would be lost", "let it map lower addresses"})
		}
	}
	return found
}
