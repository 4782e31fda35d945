package doctor

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// setting is a host-wide sysctl that affects drover. The agent sets the sysctls of its own devices itself.
type setting struct {
	name  string
	good  func(value int) bool
	level Level // when the value isn't good
	want  int   // the value that the fix sets
	why   string
}

var settings = []setting{
	{
		"net.ipv4.ip_forward", func(v int) bool { return v == 1 }, Warn, 1,
		"hosts outside the mesh need it to reach pods through this node; traffic between nodes does not",
	},
	{
		// The kernel sends redirects if this or the device's setting is on (IN_DEV_TX_REDIRECTS).
		"net.ipv4.conf.all.send_redirects", func(v int) bool { return v == 0 }, Warn, 0,
		"the old node forwards late packets for a moved pod; an ICMP redirect would give hosts a wrong route",
	},
	{
		"fs.pipe-max-size", func(v int) bool { return v >= 4<<20 }, Warn, 4 << 20,
		"CRIU dumps large pods through pipes of 4 MiB",
	},
	{
		"fs.inotify.max_user_instances", func(v int) bool { return v >= 1024 }, Warn, 8192,
		"each container and each dump uses one of root's inotify instances; when they run out, no pod can move away",
	},
	{
		"vm.overcommit_memory", func(v int) bool { return v != 2 }, Warn, 0,
		"with 2 (strict accounting), a restore is charged for all address space that the pod has only reserved, as Java and Go programs do",
	},
}

func checkSysctls(_ context.Context, host Host, _ Config) []Finding {
	var findings []Finding
	for _, s := range settings {
		fix := fmt.Sprintf("sysctl -w %s=%d # and in /etc/sysctl.d/90-drover.conf", s.name, s.want)
		text, err := host.Read("/proc/sys/" + strings.ReplaceAll(s.name, ".", "/"))
		if err != nil {
			findings = append(findings, findingFor(s.name, s.why, "", err, Warn, fix))
			continue
		}
		f := Finding{Check: s.name, Level: OK, Found: text, Why: s.why}
		if value, err := strconv.Atoi(text); err != nil || !s.good(value) {
			f.Level, f.Cure = s.level, fix
		}
		findings = append(findings, f)
	}
	return findings
}
