// Package doctor checks whether pods can run on a host and move to it. For each problem it says what is missing, why that
// matters, and how to fix it. It changes nothing and leaves nothing behind.
package doctor

import (
	"context"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/state"
)

// Level says what a finding means for a move to this host.
type Level string

// The levels, from best to worst.
const (
	OK   Level = "ok"
	Warn Level = "warn" // a pod can move here, but something will be slower or unavailable
	Fail Level = "fail" // no pod can move here
)

// Finding is the outcome of one check.
type Finding struct {
	Check string `json:"check"`          // what was checked, e.g. "criu"
	Level Level  `json:"level"`          // what it means for a move
	Found string `json:"found"`          // the result, e.g. "4.2.1, criu check passes"
	Why   string `json:"why"`            // what drover needs it for
	Cure  string `json:"cure,omitempty"` // the fix, usually a command; empty if the level is OK or there is no fix
}

// Report is what Examine found, in a fixed order.
type Report struct {
	Ready    bool      `json:"ready"` // whether a pod can move here: no finding fails
	Findings []Finding `json:"findings"`
}

// Count returns how many findings have the level.
func (r Report) Count(level Level) int {
	n := 0
	for _, f := range r.Findings {
		if f.Level == level {
			n++
		}
	}
	return n
}

// Config says what the agent would use. The directories need not exist.
type Config struct {
	File        string     // the agent's configuration file; "" if there is none yet
	Wrong       error      // why the file is invalid; nil if it is valid
	StateDir    string     // container root file systems and images, e.g. /var/lib/drover
	RunDir      string     // CRIU images of a running move, e.g. /run/drover
	Address     netip.Addr // this host's source address for pod traffic to other nodes; invalid if unknown
	Overlay     state.Backend
	OverlayPort uint16       // UDP; 0 if it isn't known
	InnerPort   uint16       // of VXLAN inside WireGuard; 0 for the default
	PodCIDR     netip.Prefix // IPv4 addresses of pods; invalid if they aren't known
	PodCIDR6    netip.Prefix // IPv6 addresses of pods; invalid if they have none
	NodeCIDR    netip.Prefix // addresses of nodes behind NAT; invalid if the configuration has none
	Systemd     bool         // systemd creates the cgroups of pods
	Kubernetes  bool         // the host is a Kubernetes node, which needs no conmon and no systemd unit
	Installer   string       // command that installs the programs that are missing or too old
	PatchedCRIU string       // command that installs the CRIU with drover's patches

	// Lease is the lease of this host's agent, and SafeLease the shortest that outlasts an election at ServerRTT. They are 0
	// unless the agent runs and is a server.
	Lease, SafeLease, ServerRTT time.Duration
	// Trust is strict or open, or "" unless the agent runs.
	Trust string
	// ClockProblem is why the running agent takes this host's clock for wrong, or "".
	ClockProblem string
}

// conflictLevel is the level of a conflict with a mesh-wide setting. Without a configuration the setting is only a default,
// which the mesh may override, so the conflict is a warning.
func (c Config) conflictLevel() Level {
	if c.File == "" {
		return Warn
	}
	return Fail
}

// Host is the machine that the checks inspect. Real implements it for this machine.
type Host interface {
	// Read returns the trimmed content of a small file under /proc, /sys or /dev.
	Read(path string) (string, error)
	// Run runs a program and returns its output, standard error included. The error wraps exec.ErrNotFound if there is none.
	Run(ctx context.Context, program string, args ...string) (string, error)
	// Storage describes the file system that holds path, or that would hold it once it is created.
	Storage(path string) (Storage, error)
	// Try tests a kernel feature in temporary namespaces, and returns an error if it doesn't work.
	Try(feature Feature, cfg Config) error
	// Cgroups describes the cgroups that a pod would use.
	Cgroups() (Cgroups, error)
	// Device finds the network device that has the address. If the address is invalid, it finds the device of the default route.
	Device(address netip.Addr) (Device, error)
	// Uses names a host address or route inside the pod network, other than drover's own. It returns "" if there is none.
	Uses(pods netip.Prefix) (string, error)
	// Refuses names the firewall chain that drops forwarded pod traffic. It returns "" if there is none.
	Refuses(pods netip.Prefix) (chain string, err error)
	// ClockError is the kernel's bound on the wall clock's error, and whether anything synchronises it.
	ClockError() (bound time.Duration, synced bool, err error)
}

// Storage describes a file system.
type Storage struct {
	Type   string // "tmpfs", "overlay", "ext4" ...; a number if the name isn't known
	Free   uint64 // bytes that root may still write
	NoExec bool   // mounted with noexec
}

// Cgroups describes the cgroups of a host.
type Cgroups struct {
	Version     int      // 1 or 2; a hybrid host with version 1 controllers counts as 1
	Controllers []string // usable controllers; includes "freezer" if a cgroup could be created and frozen
	Refusal     error    // why a cgroup could not be created and frozen; nil if it could
	Withheld    []string // the Controllers that child cgroups currently can't use
}

// Device describes a network device.
type Device struct {
	Name string
	MTU  int // bytes
}

// Examine runs every check. The context bounds the programs that it runs.
func Examine(ctx context.Context, host Host, cfg Config) Report {
	checks := []func(context.Context, Host, Config) []Finding{
		checkPrivileges, checkConfiguration, checkArchitecture, checkCRIU, checkRuntime, checkSystemd, checkCgroups, checkKernel,
		checkSysctls, checkStorage, checkSwap, checkNetwork, checkPort, checkPodNetwork, checkFirewall, checkClock, checkLease, checkTrust,
	}
	report := Report{}
	for _, check := range checks {
		report.Findings = append(report.Findings, check(ctx, host, cfg)...)
	}
	report.Ready = report.Count(Fail) == 0
	return report
}

// findingFor turns a probe's result into a finding: OK with found if err is nil, or else the level otherwise with err and the
// fix.
func findingFor(check, why, found string, err error, otherwise Level, fix string) Finding {
	if err != nil {
		return Finding{Check: check, Level: otherwise, Found: err.Error(), Why: why, Cure: fix}
	}
	return Finding{Check: check, Level: OK, Found: found, Why: why}
}
