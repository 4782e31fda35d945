package main

import (
	"context"
	"errors"
	"os/exec"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/configs"
)

// checkDemoPrograms names every program that the demo needs and this host lacks, before the demo downloads or starts anything.
func checkDemoPrograms(ctx context.Context, host doctor.Host) error {
	var problems, packages, fixes []string
	for _, program := range []string{"runc", "conmon", "mmdebstrap"} {
		if _, err := host.Run(ctx, program, "--version"); errors.Is(err, exec.ErrNotFound) {
			problems, packages = append(problems, program+": not installed"), append(packages, program)
		}
	}
	if packages != nil {
		fixes = append(fixes, "apt install "+strings.Join(packages, " "))
	}
	config := hostSettings(configs.Default())
	config.PatchedCRIU = installCRIU(packagedDeps)
	for _, f := range doctor.Examine(ctx, host, config).Findings {
		// Other failures, such as `criu check` without root, are not solved by installing something.
		if f.Check == "criu" && f.Level == doctor.Fail && f.Cure == config.PatchedCRIU {
			problems, fixes = append(problems, "criu: "+f.Found), append(fixes, f.Cure)
		}
	}
	if problems == nil {
		return nil
	}
	return &api.Error{Code: api.FailedPrecondition, Why: "cannot run the demo: " + strings.Join(problems, "; "), Cure: strings.Join(fixes, "; ")}
}
