package doctor

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"runtime"
)

// pagerPageSize is the only page size that the pager and its stored formats support (pager.PageSize).
const pagerPageSize = 4096

// scalableVectors matches SVE and SME in arm64's /proc/cpuinfo. CRIU 4.2 does not save their registers, so a thread that is
// frozen while it uses them would resume with wrong data.
var scalableVectors = regexp.MustCompile(`(?m)^Features\s*:.*\b(sve|sme)\b`)

// platform is implemented by a Host that knows its CPU architecture, as GOARCH names it, and its page size in bytes.
type platform interface {
	platform() (arch string, pageSize int)
}

func (Real) platform() (string, int) { return runtime.GOARCH, os.Getpagesize() }

func checkArchitecture(_ context.Context, host Host, _ Config) []Finding {
	p, ok := host.(platform)
	if !ok {
		return nil
	}
	arch, pageSize := p.platform()
	cpuinfo, _ := host.Read("/proc/cpuinfo") // without /proc, the privileges check fails
	f := Finding{Check: "architecture", Level: Fail, Found: arch, Why: "the pager and CRIU depend on the CPU and its page size"}
	switch {
	case arch != "amd64" && arch != "arm64":
		f.Found += " is not supported"
		f.Cure = "use an amd64 or arm64 host"
	case pageSize != pagerPageSize:
		f.Found += fmt.Sprintf(" with %d KiB pages, but the pager supports only 4 KiB", pageSize>>10)
		f.Cure = "boot a kernel with CONFIG_ARM64_4K_PAGES"
	case scalableVectors.MatchString(cpuinfo):
		f.Found += " with SVE or SME, whose registers CRIU does not save"
		f.Cure = "boot with arm64.nosve arm64.nosme"
	case arch == "arm64":
		f.Level = Warn
		f.Found += " is experimental, and write-protect tracking is x86-64 only"
		f.Why = "without write tracking, every pre-copy round and the pause read all of a pod's memory"
	default:
		f.Level = OK
	}
	return []Finding{f}
}
