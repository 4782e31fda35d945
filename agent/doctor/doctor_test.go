package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/state"
)

// fakeHost answers from tables, so that a test can choose what a host lacks.
type fakeHost struct {
	files    map[string]string
	programs map[string]program // keyed by command line
	storage  map[string]Storage
	lacks    map[Feature]error
	cgroups  Cgroups
	cgroupsE error
	synced   bool
	device   Device
	deviceE  error
	refuses  string
	uses     string
}

type program struct {
	out string
	err error
}

func (h *fakeHost) Read(path string) (string, error) {
	if content, ok := h.files[path]; ok {
		return content, nil
	}
	return "", errors.New(path + ": no such file")
}

func (h *fakeHost) Run(_ context.Context, name string, args ...string) (string, error) {
	if p, ok := h.programs[name+" "+strings.Join(args, " ")]; ok {
		return p.out, p.err
	}
	return "", exec.ErrNotFound
}

func (h *fakeHost) Storage(path string) (Storage, error) {
	if s, ok := h.storage[path]; ok {
		return s, nil
	}
	return Storage{}, errors.New(path + ": input/output error")
}

func (h *fakeHost) Device(netip.Addr) (Device, error)    { return h.device, h.deviceE }
func (h *fakeHost) Refuses(netip.Prefix) (string, error) { return h.refuses, nil }
func (h *fakeHost) Uses(netip.Prefix) (string, error)    { return h.uses, nil }
func (h *fakeHost) Try(feature Feature, _ Config) error  { return h.lacks[feature] }
func (h *fakeHost) Cgroups() (Cgroups, error)            { return h.cgroups, h.cgroupsE }
func (h *fakeHost) ClockError() (time.Duration, bool, error) {
	return 3 * time.Millisecond, h.synced, nil
}
func (h *fakeHost) set(path, value string) func() { return func() { h.files[path] = value } }
func (h *fakeHost) run(line, out string, err error) func() {
	return func() { h.programs[line] = program{out, err} }
}
func (h *fakeHost) lose(line string) func() { return func() { delete(h.programs, line) } }
func (h *fakeHost) store(path, kind string, free uint64) func() {
	return func() { h.storage[path] = Storage{Type: kind, Free: free} }
}
func (h *fakeHost) without(feature Feature, err error) func() {
	return func() { h.lacks[feature] = err }
}
func (h *fakeHost) group(version int, controllers ...string) func() {
	return func() { h.cgroups = Cgroups{Version: version, Controllers: controllers} }
}

var config = Config{File: "/etc/drover/agent.yaml", StateDir: "/var/lib/drover", RunDir: "/run/drover", Installer: "install it", PatchedCRIU: "patch it", PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), OverlayPort: 4789}

const runcVersion = "runc version 1.1.5+ds1\ncommit: 1.1.5+ds1-1\nspec: 1.0.2-dev\ngo: go1.19.8\nlibseccomp: 2.5.4\n"

// perfect returns a host that passes every check.
func perfect() *fakeHost {
	return &fakeHost{
		files: map[string]string{
			"/proc/1/comm":                                   "systemd",
			"/proc/meminfo":                                  "MemTotal: 16000000 kB\nSwapTotal: 2000000 kB\nSwapFree: 1990000 kB",
			"/proc/self/status":                              "Name:\tdrover\nUid:\t0\t0\t0\t0\nCapEff:\t000001ffffffffff",
			"/proc/sys/fs/pipe-max-size":                     "4194304",
			"/proc/sys/fs/inotify/max_user_instances":        "8192",
			"/proc/sys/vm/overcommit_memory":                 "0",
			"/proc/sys/net/ipv4/ip_forward":                  "1",
			"/proc/sys/net/ipv4/conf/all/send_redirects":     "0",
			"/proc/sys/net/ipv4/conf/default/send_redirects": "0",
		},
		programs: map[string]program{
			"criu --version":      {"Version: 4.2.1\n" + criuGitID(), nil},
			"criu check":          {"Looks good.\n", nil},
			"criu --help":         {"  --lazy-pages-external\n  on dump\n  --shmem-external --gate --skip-route-events --vmflags-dir --lazy-locked --lazy-pages-unlisted --forked-pages --sysv-external\n", nil},
			"runc --version":      {runcVersion, nil},
			"conmon --version":    {"conmon version 2.1.6\n", nil},
			"nsenter --version":   {"nsenter from util-linux 2.38.1\n", nil},
			"systemctl --version": {"systemd 252 (252.39-1~deb12u1)\n+PAM +AUDIT\n", nil},
		},
		storage: map[string]Storage{
			"/var/lib/drover": {Type: "ext4", Free: 100 * gibibyte}, "/run/drover": {Type: "tmpfs", Free: 4 * gibibyte}, "/run": {Type: "tmpfs", Free: 4 * gibibyte},
		},
		lacks:   map[Feature]error{},
		cgroups: Cgroups{Version: 2, Controllers: []string{"cpu", "freezer", "memory"}},
		synced:  true,
		device:  Device{Name: "eth0", MTU: 1500},
	}
}

func TestPerfectHostIsReady(t *testing.T) {
	report := Examine(t.Context(), perfect(), config)
	require.True(t, report.Ready)
	for _, f := range report.Findings {
		require.Equal(t, OK, f.Level, "%+v", f)
		require.NotEmpty(t, f.Found, "%+v", f)
		require.NotEmpty(t, f.Why, "%+v", f)
		require.Empty(t, f.Cure, "%+v", f)
	}
}

// Each flaw produces exactly its own finding, and the finding's level decides whether the host is ready.
func TestEachFlawIsFound(t *testing.T) {
	h, cfg := perfect(), config
	noPrograms := func() { h.storage["/var/lib/drover"] = Storage{Type: "ext4", Free: 100 * gibibyte, NoExec: true} }
	for _, tc := range []struct {
		name  string
		flaw  func()
		check string
		level Level
		found string
	}{
		{"no configuration", func() { cfg.File = "" }, "configuration", OK, "none yet"},
		{"wrong configuration", func() { cfg.Wrong = errors.New("field \"node\" is missing\n  valid: a name") }, "configuration", Fail, "field \"node\" is missing"},
		{"no root", h.set("/proc/self/status", "Uid:\t1000\t1000\t1000\t1000\nCapEff:\t0"), "privileges", Fail, "user 1000"},
		{"no capability", h.set("/proc/self/status", "Uid:\t0\t0\t0\t0\nCapEff:\t000001ffffdfffff"), "privileges", Fail, "CAP_SYS_ADMIN"},
		{"no resource capability", h.set("/proc/self/status", "Uid:\t0\t0\t0\t0\nCapEff:\t000001fffeffffff"), "privileges", Warn, "CAP_SYS_RESOURCE"},
		{"garbled capabilities", h.set("/proc/self/status", "Uid:\t0\t0\t0\t0\nCapEff:\tzz"), "privileges", Fail, "capabilities"},
		{"no criu", h.lose("criu --version"), "criu", Fail, "not installed"},
		{"old criu", h.run("criu --version", "Version: 3.17.1\n", nil), "criu", Fail, "3.17.1, older than 4.1"},
		{"somewhat old criu", h.run("criu --version", "Version: 4.0\n", nil), "criu", Fail, "older than 4.1"},
		{"criu of next year", h.run("criu --version", "Version: 5.0\n"+criuGitID(), nil), "criu", OK, "5.0"},
		{"criu of the first release", h.run("criu --version", "Version: 4.2.1\n", nil), "criu", Warn, "lacks patches that keep a program's state: event-descriptors"},
		{"broken criu", h.run("criu --version", "error while loading shared libraries: libnet.so.1", errors.New("exit status 127")), "criu", Fail, "libnet.so.1"},
		{"criu check", h.run("criu check", "Warn  (x)\nError (criu/cr-check.c:1): no timens\n", errors.New("exit status 1")), "criu", Fail, "no timens"},
		{"criu that copies some", h.run("criu --help", "  --lazy-pages-external\n", nil), "criu", Warn, "lacks patches"},
		{"criu that copies", h.run("criu --help", "  --lazy-pages   restore pages on demand\n", nil), "criu", Warn, "lacks patches"},
		{"silent criu check", h.run("criu check", "", errors.New("criu gave no answer")), "criu", Fail, "no answer"},
		{"no runc", h.lose("runc --version"), "runc", Fail, "not installed"},
		{"old runc", h.run("runc --version", "runc version 1.0.3\nlibseccomp: 2.5.4\n", nil), "runc", Warn, "1.0.3, older than 1.1"},
		{"runc without seccomp", h.run("runc --version", "runc version 1.3.0\nspec: 1.2.1\n", nil), "seccomp", Fail, "without it"},
		{"old conmon", h.run("conmon --version", "conmon version 2.0.25\n", nil), "conmon", Warn, "2.0.25, older than 2.1"},
		{"no nsenter", h.lose("nsenter --version"), "nsenter", Warn, "not installed"},
		{"systemd not in charge", h.set("/proc/1/comm", "bash"), "systemd", OK, "not running"},
		{"no systemd", h.lose("systemctl --version"), "systemd", OK, "not running"},
		{"broken conmon", h.run("conmon --version", "", errors.New("exec format error")), "conmon", Fail, "exec format error"},
		{"no freezer", h.group(1, "cpu", "memory"), "cgroups", Fail, "no freezer"},
		{"no memory controller", h.group(2, "cpu", "freezer"), "cgroups", Warn, "limits"},
		{"controllers withheld", func() { h.cgroups.Withheld = []string{"cpu", "memory"} }, "cgroups", Warn, "cannot use cpu memory while the root cgroup has processes"},
		{"cgroups read-only", func() { h.cgroups.Refusal = errors.New("read-only file system") }, "cgroups", Fail, "read-only"},
		{"no cgroups", func() { h.cgroupsE = errors.New("not mounted") }, "cgroups", Fail, "not mounted"},
		{"no time namespaces", h.without(TimeNamespace, errors.New("this kernel lacks it")), "time namespaces", Fail, "lacks"},
		{"no vxlan", h.without(VXLAN, errors.New("this kernel lacks it")), "vxlan", Fail, "lacks"},
		{"no BBR", h.without(bbr, errors.New("this kernel lacks it")), "TCP BBR", Warn, "lacks"},
		{"no pagemap scan", h.without(PagemapScan, errors.New("this kernel lacks it")), "pagemap scan", Warn, "lacks"},
		{"not forwarding", h.set("/proc/sys/net/ipv4/ip_forward", "0"), "net.ipv4.ip_forward", Warn, "0"},
		{"redirects", h.set("/proc/sys/net/ipv4/conf/all/send_redirects", "1"), "net.ipv4.conf.all.send_redirects", Warn, "1"},
		{"small pipes", h.set("/proc/sys/fs/pipe-max-size", "1048576"), "fs.pipe-max-size", Warn, "1048576"},
		{"few inotify instances", h.set("/proc/sys/fs/inotify/max_user_instances", "128"), "fs.inotify.max_user_instances", Warn, "128"},
		{"strict accounting", h.set("/proc/sys/vm/overcommit_memory", "2"), "vm.overcommit_memory", Warn, "2"},
		{"garbled sysctl", h.set("/proc/sys/fs/pipe-max-size", "many"), "fs.pipe-max-size", Warn, "many"},
		{"little space", h.store("/var/lib/drover", "ext4", gibibyte), "state directory", Warn, "1.0 GiB free"},
		{"overlay on overlay", h.store("/var/lib/drover", "overlay", 100*gibibyte), "state directory", Fail, "can't hold the writable layers"},
		{"state on nfs", h.store("/var/lib/drover", "nfs", 100*gibibyte), "state directory", Fail, "can't hold"},
		{"state in memory", h.store("/var/lib/drover", "tmpfs", 100*gibibyte), "state directory", Warn, "a reboot empties"},
		{"no programs in the state", noPrograms, "state directory", Warn, "programs from their volumes"},
		{"swapping", h.set("/proc/meminfo", "SwapTotal: 2000000 kB\nSwapFree: 1000000 kB"), "swap", Warn, "977 MiB in use"},
		{"more free than there is", h.set("/proc/meminfo", "SwapTotal: 0 kB\nSwapFree: 7 kB"), "swap", OK, "none"},
		{"narrow network", func() { h.device.MTU = 1300 }, "mtu", Warn, "1300 on eth0, 1250 for pods"},
		{"too narrow for IPv6", func() {
			h.device.MTU, cfg.PodCIDR6 = 1280, netip.MustParsePrefix("fd00:10:88::/64")
			h.set("/proc/sys/net/ipv6/conf/all/forwarding", "0")()
		}, "mtu", Fail, "1280 on eth0, 1230 for pods"},
		{"jumbo frames", func() { h.device.MTU = 9000 }, "mtu", OK, "8950 for pods"},
		{"encrypted", func() { cfg.Overlay = state.WireGuard }, "wireguard", OK, "in the kernel"},
		{"encrypted by a process", func() { cfg.Overlay = state.WireGuard; h.without(WireGuard, errors.New("this kernel lacks it"))() }, "wireguard", Warn, "runs in user space"},
		{"IPv6", func() {
			cfg.PodCIDR6 = netip.MustParsePrefix("fd00:10:88::/64")
			h.set("/proc/sys/net/ipv6/conf/all/forwarding", "0")()
		}, "ipv6", OK, "there"},
		{"no IPv6", func() { cfg.PodCIDR6 = netip.MustParsePrefix("fd00:10:88::/64") }, "ipv6", Fail, "this kernel has no IPv6"},
		{"no device", func() { h.deviceE = errors.New("no device of this host has the address 192.0.2.1") }, "mtu", Warn, "no device"},
		{"Podman's network", func() { h.uses = "the address 10.88.0.1/16 of podman0" }, "pod network", Fail, "the host has the address 10.88.0.1/16 of podman0 in 10.88.0.0/16"},
		{"before there is a mesh", func() { h.uses, cfg.File = "the address 10.88.0.1/16 of podman0", "" }, "pod network", Warn, "podman0"},
		{"another at the port", h.without(OverlayPort, errors.New("address already in use")), "overlay port", Fail, "already in use"},
		{"firewall", func() { h.refuses = "ip filter FORWARD" }, "firewall", Warn, "ip filter FORWARD drops forwarded packets, and has no rule that accepts 10.88.0.0/16"},
		{"no space", h.store("/var/lib/drover", "ext4", mebibyte), "state directory", Fail, "1.0 MiB free"},
		{"no run space", h.store("/run/drover", "tmpfs", 0), "run directory", Fail, "0 B free"},
		{"run on disk", h.store("/run", "ext4", gibibyte), "/run", Warn, "not tmpfs"},
		{"state unreadable", func() { delete(h.storage, "/var/lib/drover") }, "state directory", Fail, "input/output"},
		{"clock", func() { h.synced = false }, "clock", Warn, "not synchronised"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			*h, cfg = *perfect(), config
			tc.flaw()
			report := Examine(t.Context(), h, cfg)
			require.Equal(t, tc.level != Fail, report.Ready)
			seen := false
			for _, f := range report.Findings {
				if f.Check != tc.check {
					require.Equal(t, OK, f.Level, "%+v", f)
					continue
				}
				seen = true
				require.Equal(t, tc.level, f.Level, "%+v", f)
				require.Contains(t, f.Found, tc.found)
				require.Equal(t, tc.level == OK || strings.Contains(tc.name, "garbled cap"), f.Cure == "", "a cure just for what ails: %+v", f)
			}
			require.True(t, seen, "no finding named %s", tc.check)
		})
	}
}

// A fully patched CRIU has the restore gate built in, and needs no script.
func TestNoExecFailsWithAnUnpatchedCRIU(t *testing.T) {
	h := perfect()
	h.storage["/var/lib/drover"] = Storage{Type: "ext4", Free: 100 * gibibyte, NoExec: true}
	h.run("criu --help", "  --lazy-pages\n", nil)()
	report := Examine(t.Context(), h, config)
	require.False(t, report.Ready)
	i := slices.IndexFunc(report.Findings, func(f Finding) bool { return f.Level == Fail })
	require.Contains(t, report.Findings[i].Cure, "remount,exec")
}

func TestPackageSetsTheCheckedSysctls(t *testing.T) {
	file, err := os.ReadFile("../../configs/package/sysctl.conf")
	require.NoError(t, err)
	for _, s := range settings {
		if s.name != "vm.overcommit_memory" { // the package leaves that one to the administrator
			require.Contains(t, string(file), fmt.Sprintf("\n%s = %d\n", s.name, s.want))
		}
	}
}

func TestSystemdCgroupDriverNeedsSystemd(t *testing.T) {
	h := perfect()
	cfg := config
	cfg.Systemd = true
	require.True(t, Examine(t.Context(), h, cfg).Ready)
	delete(h.files, "/proc/1/comm")
	report := Examine(t.Context(), h, cfg)
	require.False(t, report.Ready)
	i := slices.IndexFunc(report.Findings, func(f Finding) bool { return f.Check == "systemd" })
	require.Contains(t, report.Findings[i].Cure, "cgroupfs")
}

// Controllers are withheld only under a namespaced root cgroup that has processes.
func TestWithheldControllers(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	all := []string{"cpu", "io", "memory"}
	write("cgroup.procs", "1\n42\n")
	write("cgroup.subtree_control", "")
	require.Empty(t, withheld(dir, all), "the root of all has no type")
	write("cgroup.type", "domain\n")
	require.Equal(t, all, withheld(dir, all))
	write("cgroup.subtree_control", "memory io\n")
	require.Equal(t, []string{"cpu"}, withheld(dir, all))
	write("cgroup.procs", "")
	require.Empty(t, withheld(dir, all))
}

func TestBareHostFailsWithoutPanic(t *testing.T) {
	bare := &fakeHost{cgroupsE: errors.New("none")}
	report := Examine(t.Context(), bare, Config{})
	require.False(t, report.Ready)
	require.GreaterOrEqual(t, report.Count(Fail), 6)
}

func criuGitID() string { return "GitID: drover+" + strings.Join(preserve.Patches(), "+") + "\n" }
