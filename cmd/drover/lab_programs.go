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

func checkDemoPrograms(ctx context.Context, host doctor.Host) error {
	return checkLabPrograms(ctx, host, "the demo", "mmdebstrap")
}

// checkLabPrograms names every program that a lab with pods needs and this host lacks, before anything is downloaded or started.
func checkLabPrograms(ctx context.Context, host doctor.Host, what string, more ...string) error {
	var problems, packages, fixes []string
	for _, program := range append([]string{"runc", "conmon"}, more...) {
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
	return &api.Error{Code: api.FailedPrecondition, Why: "cannot run " + what + ": " + strings.Join(problems, "; "), Cure: strings.Join(fixes, "; ")}
}
