package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// capabilities that the agent uses, by their bits in linux/capability.h.
var capabilities = []struct {
	bit  uint
	name string
	need Level
}{
	{21, "CAP_SYS_ADMIN", Fail},
	{12, "CAP_NET_ADMIN", Fail},
	{19, "CAP_SYS_PTRACE", Fail},
	{24, "CAP_SYS_RESOURCE", Warn},
}

func checkPrivileges(_ context.Context, host Host, _ Config) []Finding {
	const why = "mounts, namespaces, routes and dumps need root"
	f := Finding{Check: "privileges", Level: OK, Found: "root", Why: why}
	status, err := host.Read("/proc/self/status")
	if err != nil {
		return []Finding{findingFor("privileges", why, "", err, Fail, "")}
	}
	var effective uint64
	for line := range strings.SplitSeq(status, "\n") {
		key, value, _ := strings.Cut(line, ":")
		switch fields := strings.Fields(value); {
		case key == "Uid" && len(fields) > 1 && fields[1] != "0":
			return []Finding{{Check: "privileges", Level: Fail, Found: "user " + fields[1], Why: why, Cure: "sudo drover doctor"}}
		case key == "CapEff" && len(fields) == 1:
			effective, err = strconv.ParseUint(fields[0], 16, 64)
			if err != nil {
				return []Finding{findingFor("privileges", why, "", fmt.Errorf("reading the capabilities: %w", err), Fail, "")}
			}
		}
	}
	var missing []string
	for _, c := range capabilities {
		if effective&(1<<c.bit) == 0 {
			missing = append(missing, c.name)
			if f.Level != Fail {
				f.Level = c.need
			}
		}
	}
	if missing != nil {
		f.Found = "root without " + strings.Join(missing, ", ")
		f.Cure = "run drover outside the container, or grant it these capabilities"
	}
	return []Finding{f}
}

func checkConfiguration(_ context.Context, _ Host, cfg Config) []Finding {
	f := Finding{Check: "configuration", Level: OK, Found: cfg.File, Why: "the agent does not start with an invalid configuration"}
	switch {
	case cfg.Wrong != nil:
		first, _, _ := strings.Cut(cfg.Wrong.Error(), "\n")
		f.Level, f.Found = Fail, first
		f.Cure = "drover agent --config " + cfg.File + " # lists all errors in the file"
	case cfg.File == "":
		f.Found = "none yet"
	}
	return []Finding{f}
}

func checkCgroups(_ context.Context, host Host, _ Config) []Finding {
	const why = "cgroups pause a pod during a move and enforce its resource limits"
	groups, err := host.Cgroups()
	if err != nil {
		return []Finding{findingFor("cgroups", why, "", err, Fail, "mount -t cgroup2 cgroup2 /sys/fs/cgroup")}
	}
	found := fmt.Sprintf("version %d, %s", groups.Version, strings.Join(groups.Controllers, " "))
	f := Finding{Check: "cgroups", Level: OK, Found: found, Why: why}
	switch {
	case groups.Refusal != nil:
		f.Level, f.Found = Fail, groups.Refusal.Error()
		f.Cure = "mount -o remount,rw /sys/fs/cgroup"
	case !slices.Contains(groups.Controllers, "freezer"):
		f.Level, f.Found = Fail, found+"; no freezer"
		f.Cure = "boot with systemd.unified_cgroup_hierarchy=1, or mount -t cgroup -o freezer freezer /sys/fs/cgroup/freezer"
	case !slices.Contains(groups.Controllers, "memory") || !slices.Contains(groups.Controllers, "cpu"):
		f.Level, f.Found = Warn, found+"; pod limits have no effect without the memory and cpu controllers"
		f.Cure = "boot with cgroup_enable=memory"
	case len(groups.Withheld) > 0:
		f.Level, f.Found = Warn, fmt.Sprintf("%s; but child cgroups cannot use %s while the root cgroup has processes", found, strings.Join(groups.Withheld, " "))
		f.Cure = "cd /sys/fs/cgroup && mkdir init && for p in $(cat cgroup.procs); do echo $p > init/cgroup.procs; done && echo '+" +
			strings.Join(groups.Withheld, " +") + "' > cgroup.subtree_control"
	}
	return []Finding{f}
}

func checkClock(_ context.Context, host Host, cfg Config) []Finding {
	const why = "a clock jump can expire leases and invalidate certificates"
	const fix = "apt-get install chrony # and let it reach a time server"
	if cfg.ClockProblem != "" {
		return []Finding{findingFor("clock", why, "", errors.New(cfg.ClockProblem), Warn, "timedatectl set-ntp true # on the host whose clock is wrong")}
	}
	bound, synced, err := host.ClockError()
	if err == nil && !synced {
		err = errors.New("not synchronised")
	}
	return []Finding{findingFor("clock", why, fmt.Sprintf("synchronised, off by at most %s", bound.Round(time.Millisecond)), err, Warn, fix)}
}
