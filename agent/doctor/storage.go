package doctor

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/internal/units"
)

const (
	mebibyte = 1 << 20
	gibibyte = 1 << 30
)

func checkStorage(ctx context.Context, host Host, cfg Config) []Finding {
	state := space(host, "state directory", cfg.StateDir, "it stores images and the root file systems of pods", 256*mebibyte, 2*gibibyte)
	return []Finding{
		checkExec(ctx, checkLayerSupport(state, host, cfg.StateDir), host, cfg.StateDir),
		space(host, "run directory", cfg.RunDir, "it holds a pod's memory image during a move", 16*mebibyte, 256*mebibyte),
		checkRunIsTmpfs(host),
	}
}

// space checks the free bytes of a file system against two thresholds.
func space(host Host, check, path, why string, failBelow, warnBelow uint64) Finding {
	s, err := host.Storage(path)
	if err != nil {
		return findingFor(check, why, "", err, Fail, "mkdir -p "+path)
	}
	f := Finding{Check: check, Level: OK, Found: fmt.Sprintf("%s: %s free on %s", path, units.Size(int64(s.Free)), s.Type), Why: why}
	if s.Free < warnBelow {
		f.Level, f.Cure = Warn, "df -h "+path+" # then free some space"
	}
	if s.Free < failBelow {
		f.Level = Fail
	}
	return f
}

// checkLayerSupport checks that the state directory's file system can hold writable layers and survives a reboot.
func checkLayerSupport(f Finding, host Host, path string) Finding {
	fix := "mount a disk with ext4, xfs or btrfs on " + path
	switch s, err := host.Storage(path); {
	case err != nil:
	case s.Type == "overlay" || s.Type == "nfs":
		f.Level, f.Cure = Fail, fix
		f.Found += ", which can't hold the writable layers of pods"
	case s.Type == "tmpfs" && f.Level == OK:
		f.Level, f.Cure = Warn, fix
		f.Found += ", which a reboot empties"
	}
	return f
}

// checkExec checks that programs can run from the state directory. Programs in volumes need that. So does every restore with an
// unpatched CRIU, which runs a script there.
func checkExec(ctx context.Context, f Finding, host Host, path string) Finding {
	s, err := host.Storage(path)
	if err != nil || !s.NoExec || f.Level == Fail {
		return f
	}
	f.Level, f.Cure = Warn, "mount -o remount,exec $(findmnt -n -o TARGET -T "+path+") # and in /etc/fstab"
	f.Found += ", mounted with noexec: pods can't run programs from their volumes"
	if out, _ := host.Run(ctx, "criu", "--help"); !strings.Contains(out, "--gate") {
		f.Level = Fail
		f.Found += ", and this CRIU can't restore pods"
	}
	return f
}

func checkRunIsTmpfs(host Host) Finding {
	const why = "CRIU caches the kernel's features there; if /run is not tmpfs, CRIU probes the kernel again at every start"
	const fix = "echo 'tmpfs /run tmpfs mode=755,nosuid,nodev 0 0' >> /etc/fstab # then reboot"
	s, err := host.Storage("/run")
	if err == nil && s.Type != "tmpfs" {
		err = fmt.Errorf("on %s, not tmpfs", s.Type)
	}
	return findingFor("/run", why, "tmpfs", err, Warn, fix)
}

// checkSwap finds swap in use. A pod's swapped-out pages must be read back while the pod is paused.
func checkSwap(_ context.Context, host Host, _ Config) []Finding {
	const why = "swapped-out pod memory must be read back while the pod is paused"
	f := Finding{Check: "swap", Level: OK, Found: "none in use", Why: why}
	text, err := host.Read("/proc/meminfo")
	if err != nil {
		return []Finding{findingFor("swap", why, "", err, Warn, "")}
	}
	kib := map[string]uint64{}
	for line := range strings.SplitSeq(text, "\n") {
		name, value, _ := strings.Cut(line, ":")
		if fields := strings.Fields(value); len(fields) > 0 {
			kib[name], _ = strconv.ParseUint(fields[0], 10, 64) // the swap fields are numbers
		}
	}
	const negligible = 64 << 10
	if used := kib["SwapTotal"] - min(kib["SwapTotal"], kib["SwapFree"]); used > negligible {
		f.Level, f.Found = Warn, fmt.Sprintf("%s in use", units.Size(int64(used<<10)))
		f.Cure = "sysctl -w vm.swappiness=1 # or add memory, or run fewer pods"
	}
	return []Finding{f}
}
