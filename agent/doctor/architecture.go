package doctor

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// armFeatures matches the features in arm64's /proc/cpuinfo.
var armFeatures = regexp.MustCompile(`(?m)^Features\s*:(.*)`)

// platform is implemented by a Host that knows its CPU architecture, as GOARCH names it, and its page size in bytes.
type platform interface {
	platform() (arch string, pageSize int)
}

func (Real) platform() (string, int) { return runtime.GOARCH, os.Getpagesize() }

func checkArchitecture(ctx context.Context, host Host, cfg Config) []Finding {
	p, ok := host.(platform)
	if !ok {
		return nil
	}
	arch, pageSize := p.platform()
	cpuinfo, _ := host.Read("/proc/cpuinfo") // without /proc, the privileges check fails
	features := strings.Fields(armFeatures.FindString(cpuinfo))
	unkept := func(feature, patch string) bool {
		if !slices.Contains(features, feature) {
			return false
		}
		version, _ := host.Run(ctx, "criu", "--version") // without CRIU, its own check fails
		return !slices.Contains(patchesIn(version), patch)
	}
	f := Finding{Check: "architecture", Level: Fail, Found: arch, Why: "the pager and CRIU depend on the CPU and its page size"}
	if arch == "arm64" {
		f.Found += fmt.Sprintf(" with %d KiB pages", pageSize>>10)
	}
	switch {
	case arch != "amd64" && arch != "arm64":
		f.Found += " is not supported"
		f.Cure = "use an amd64 or arm64 host"
	case pageSize != 4<<10 && pageSize != 16<<10:
		f.Found += ", but only 4 and 16 KiB are supported"
		f.Cure = "boot a kernel with CONFIG_ARM64_4K_PAGES or CONFIG_ARM64_16K_PAGES"
	case slices.Contains(features, "sme"):
		f.Found += " and SME, whose registers CRIU does not save, so moves are refused"
		f.Cure = "boot with arm64.nosme"
	case unkept("sve", "wide-vectors"):
		f.Found += " and SVE, whose registers this CRIU does not save, so moves are refused"
		f.Cure = patchOrBoot(cfg, "arm64.nosve")
	case unkept("bti", "branch-protection"):
		f.Found += " and BTI, whose protection this CRIU does not keep, so moves are refused"
		f.Cure = patchOrBoot(cfg, "arm64.nobti")
	default:
		f.Level = OK
	}
	return []Finding{f}
}

func patchOrBoot(cfg Config, parameter string) string {
	if cfg.PatchedCRIU == "" {
		return "boot with " + parameter
	}
	return cfg.PatchedCRIU + " # or boot with " + parameter
}
