package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// oldestCRIU is the oldest CRIU that drover was tested with.
var oldestCRIU = [2]int{4, 1}

var versionNumber = regexp.MustCompile(`\d+(\.\d+)+`)

func checkCRIU(ctx context.Context, host Host, cfg Config) []Finding {
	const why = "it dumps and restores pods"
	install := cmp.Or(cfg.PatchedCRIU, cfg.Installer)
	out, err := host.Run(ctx, "criu", "--version")
	if errors.Is(err, exec.ErrNotFound) {
		return []Finding{{Check: "criu", Level: Fail, Found: "not installed", Why: why, Cure: install}}
	}
	version := versionNumber.FindString(out)
	if version == "" {
		return []Finding{{Check: "criu", Level: Fail, Found: "criu --version: " + keyLine(out, err), Why: why, Cure: install}}
	}
	if !atLeast(version, oldestCRIU) {
		found := fmt.Sprintf("%s, older than %d.%d", version, oldestCRIU[0], oldestCRIU[1])
		return []Finding{{Check: "criu", Level: Fail, Found: found, Why: why, Cure: install}}
	}
	if out, err := host.Run(ctx, "criu", "check"); err != nil {
		return []Finding{{
			Check: "criu", Level: Fail, Found: version + ", but criu check fails: " + keyLine(out, err), Why: why,
			Cure: "criu check --all # lists what this kernel lacks; boot a kernel that has it",
		}}
	}
	built := patchesIn(out)
	out, _ = host.Run(ctx, "criu", "--help")
	patches := []string{"--lazy-pages-external", "--shmem-external", "--gate", "--skip-route-events", "--vmflags-dir", "--lazy-locked", "--lazy-pages-unlisted", "--forked-pages", "--sysv-external"} // each patch adds an option; see configs/criu
	if slices.ContainsFunc(patches, func(option string) bool { return !strings.Contains(out, option) }) {
		return []Finding{{
			Check: "criu", Level: Warn, Found: version + ", criu check passes, but it lacks patches that shorten downtime and let more programs move",
			Why: why + "; without the patches, downtime grows by 0.1 ms per MiB, or by about 30 ms", Cure: cfg.PatchedCRIU,
		}}
	}
	if missing := slices.DeleteFunc(preserve.Patches(), func(patch string) bool { return slices.Contains(built, patch) }); len(missing) > 0 {
		return []Finding{{
			Check: "criu", Level: Warn, Found: version + ", criu check passes, but it lacks patches that keep a program's state: " + strings.Join(missing, ", "),
			Why: why + "; without the patches, moves warn of what they lose", Cure: cfg.PatchedCRIU,
		}}
	}
	return []Finding{{Check: "criu", Level: OK, Found: version + ", criu check passes, has drover's patches", Why: why}}
}

// patchesIn splits the output of criu --version, whose Git ID lists the patches.
func patchesIn(version string) []string {
	return strings.FieldsFunc(version, func(r rune) bool { return r == '+' || r == '\n' })
}

// requiredPrograms are the other programs that the agent starts.
var requiredPrograms = []struct {
	name, why string
	oldest    [2]int // oldest version tested
	missing   Level  // level if it is not installed
}{
	{"runc", "it creates, restores and kills containers", [2]int{1, 1}, Fail},
	{"conmon", "it holds the containers' stdio and exit codes while the agent restarts", [2]int{2, 1}, Fail},
	{"nsenter", "drover pod exec uses it to enter a moved pod's time namespace", [2]int{2, 36}, Warn},
}

func checkRuntime(ctx context.Context, host Host, cfg Config) []Finding {
	var findings []Finding
	for _, p := range requiredPrograms {
		if cfg.Kubernetes && p.name == "conmon" {
			continue
		}
		f := Finding{Check: p.name, Level: OK, Why: p.why}
		out, err := host.Run(ctx, p.name, "--version")
		switch version := versionNumber.FindString(out); {
		case errors.Is(err, exec.ErrNotFound):
			f.Level, f.Found, f.Cure = p.missing, "not installed", cfg.Installer
		case err != nil || version == "":
			f.Level, f.Found, f.Cure = p.missing, p.name+" --version: "+keyLine(out, err), cfg.Installer
		case !atLeast(version, p.oldest):
			f.Level, f.Cure = Warn, cfg.Installer
			f.Found = fmt.Sprintf("%s, older than %d.%d", version, p.oldest[0], p.oldest[1])
		default:
			f.Found = version
		}
		findings = append(findings, f)
		if p.name == "runc" && err == nil {
			findings = append(findings, checkSeccomp(out))
		}
	}
	return findings
}

// checkSeccomp looks for libseccomp in the output of runc --version.
func checkSeccomp(runc string) Finding {
	f := Finding{Check: "seccomp", Level: OK, Why: "it limits the system calls that pods can use"}
	_, after, ok := strings.Cut(runc, "libseccomp:")
	if version := versionNumber.FindString(after); ok && version != "" {
		f.Found = "libseccomp " + version
		return f
	}
	f.Level, f.Found = Fail, "this runc was built without it"
	f.Cure = "install the distribution's runc, or build it with -tags seccomp"
	return f
}

// checkSystemd requires systemd only if it creates the cgroups. Any version will do.
func checkSystemd(ctx context.Context, host Host, cfg Config) []Finding {
	if cfg.Kubernetes {
		return nil
	}
	f := Finding{Check: "systemd", Level: OK, Why: "it starts the agent and, with cgroupDriver: systemd, creates pod cgroups"}
	out, err := host.Run(ctx, "systemctl", "--version")
	first, initErr := host.Read("/proc/1/comm")
	version, _, _ := strings.Cut(out, "\n")
	switch {
	case err != nil || initErr != nil || first != "systemd":
		f.Found = "not running"
		if cfg.Systemd {
			f.Level, f.Found = Fail, "not running, and cgroupDriver is systemd"
			f.Cure = "set cgroupDriver: cgroupfs in the agent's configuration"
		}
	default:
		f.Found = strings.TrimPrefix(strings.TrimSpace(version), "systemd ")
	}
	return []Finding{f}
}

// atLeast compares the first two numbers of a version.
func atLeast(version string, oldest [2]int) bool {
	major, rest, _ := strings.Cut(version, ".")
	minor, _, _ := strings.Cut(rest, ".")
	a, err1 := strconv.Atoi(major)
	b, err2 := strconv.Atoi(minor)
	return err1 == nil && err2 == nil && (a > oldest[0] || a == oldest[0] && b >= oldest[1])
}

// keyLine returns the first line of a program's output that mentions an error, or else its first line, or else err.
func keyLine(out string, err error) string {
	lines := strings.Split(strings.TrimSpace(out), "\n")
	for _, line := range lines {
		if strings.Contains(line, "Error") {
			return strings.TrimSpace(line)
		}
	}
	if lines[0] == "" && err != nil {
		return err.Error()
	}
	return strings.TrimSpace(lines[0])
}
