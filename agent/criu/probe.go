package criu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// MinVersion returns the oldest supported CRIU version.
func MinVersion() Version { return Version{4, 1, 0} }

// Version of CRIU: major, minor, patch.
type Version [3]int

// ParseVersion parses the output of `criu --version`.
func ParseVersion(text string) (Version, error) {
	var v Version
	match := regexp.MustCompile(`(?m)^Version: (\d{1,6})\.(\d{1,6})(?:\.(\d{1,6}))?`).FindStringSubmatch(text)
	if match == nil {
		return v, fmt.Errorf("no version in %q", text)
	}
	for i, part := range match[1:] {
		v[i], _ = strconv.Atoi(part) // digits, or "" if there is no patch level
	}
	return v, nil
}

// Less reports whether v is older than other.
func (v Version) Less(other Version) bool {
	for i := range v {
		if v[i] != other[i] {
			return v[i] < other[i]
		}
	}
	return false
}

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v[0], v[1], v[2]) }

// Features says what CRIU and the kernel support on this host.
type Features struct {
	Version       Version
	Check         string // why `criu check` fails; "" if it passes
	Userfaultfd   bool   // memory can be restored lazily
	LazyExternal  bool   // a lazy dump leaves memory in place, without copying it first
	LazyLocked    bool   // locked memory can be lazy too
	Forked        bool   // pages shared with a parent can be stored once
	SharedMemory  bool   // a dump can leave out shared memory, and a restore can take it from files
	SharedHuge    bool   // including huge pages
	Segments      bool   // likewise for System V segments, which a restore finds in their namespace
	RouteEvents   bool   // programs that listen for route changes can be dumped
	Patched       bool   // it also has the patches in configs/criu that add no option
	PagemapScan   bool   // dirty pages can be found by write protection
	SoftDirty     bool   // CRIU itself can find dirty pages
	Conntrack     int    // buckets in the kernel's conntrack table; a dump walks them twice, at about 20 ns each
	KernelRelease string
	TimeNS        bool // clocks can continue from where they were

	patches string // see HasPatch
	options options
}

// HasPatch reports whether CRIU was built with configs/criu/NAME.patch. It is false for builds that don't list their patches;
// only Patched and the options tell what those have.
func (f Features) HasPatch(name string) bool {
	return slices.Contains(strings.Split(f.patches, "+"), name)
}

// parsePatches returns the patches in the output of `criu --version`, where configs/deps.sh puts them as the Git ID.
func parsePatches(text string) string {
	_, rest, _ := strings.Cut(text, "GitID: drover+")
	names, _, _ := strings.Cut(rest, "\n")
	return names
}

// Usable returns nil if a pod can be dumped and restored here, or else the reason.
func (f Features) Usable() error {
	if f.Version.Less(MinVersion()) {
		return fmt.Errorf("CRIU %s is too old, at least %s is needed", f.Version, MinVersion())
	}
	if f.Check != "" {
		return fmt.Errorf("`criu check` fails: %s", f.Check)
	}
	return nil
}

// Probe finds out what CRIU and the kernel support. program is the CRIU executable; when empty, the drover-criu
// package's or else the one in PATH. An error means that CRIU can't be run at all.
func Probe(ctx context.Context, program string) (Features, error) {
	program = programOrDefault(program)
	var f Features
	out, err := probe(ctx, program, "--version")
	if err == nil {
		f.Version, err = ParseVersion(out)
		f.patches = parsePatches(out)
	}
	if err != nil {
		return f, fmt.Errorf("probing CRIU: %w; run `drover doctor`", err)
	}
	if out, err := probe(ctx, program, "check"); err != nil {
		if ctx.Err() != nil {
			return f, ctx.Err()
		}
		f.Check = firstError(out)
	}
	for feature, has := range map[string]*bool{"uffd-noncoop": &f.Userfaultfd, "pagemap_scan": &f.PagemapScan, "mem_dirty_track": &f.SoftDirty} {
		_, err := probe(ctx, program, "check", "--feature", feature)
		*has = err == nil
	}
	f.options = supportedOptions(ctx, program)
	has := f.options.has
	f.LazyExternal, f.SharedMemory, f.RouteEvents = has(lazyExternal), has(shmemExternal) && has(shmemDir), has(skipRouteEvents)
	f.LazyLocked, f.SharedHuge, f.Forked, f.Segments = has(lazyLocked), has(hugetlbExternal), has(forkedPages), has(sysvExternal)
	f.Patched = has(gateOption) // that patch is newer than those without an option
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		f.KernelRelease = unix.ByteSliceToString(name.Release[:])
	}
	_, err = os.Stat("/proc/self/ns/time_for_children")
	f.TimeNS = err == nil
	if text, err := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_buckets"); err == nil {
		f.Conntrack, _ = strconv.Atoi(strings.TrimSpace(string(text)))
	}
	return f, ctx.Err()
}

func probe(ctx context.Context, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = detached.Environ()
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return "", err
	}
	return string(out), err
}

// firstError returns the first error in the output of `criu check`, or else its last line.
func firstError(out string) string {
	lines := strings.Split(strings.TrimSpace(out), "\n")
	for _, line := range lines {
		if _, reason, ok := strings.Cut(line, "): "); ok && strings.Contains(line, "Error") {
			return reason
		}
	}
	return lines[len(lines)-1]
}
