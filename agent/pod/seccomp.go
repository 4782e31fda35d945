package pod

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	mobyseccomp "github.com/moby/profiles/seccomp"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
)

// maxProfile limits the size of a seccomp profile in bytes.
const maxProfile = 1 << 20

// seccompDir returns the directory of this node's Localhost seccomp profiles.
func (r *Runtime) seccompDir() string { return filepath.Join(r.config.StateDir, "seccomp") }

// seccomp returns the seccomp profile for a container, or nil if it is unconfined. The default profile depends on the
// container's capabilities. It is that of Docker and containerd, minus the calls that would not survive a move.
func (r *Runtime) seccomp(p corev1.SeccompProfile, container *specs.Spec) (*specs.LinuxSeccomp, error) {
	switch p.Type {
	case corev1.SeccompProfileTypeUnconfined:
		return nil, nil
	case corev1.SeccompProfileTypeLocalhost:
		profile, err := readProfile(r.seccompDir(), *p.LocalhostProfile)
		if err != nil {
			return nil, fmt.Errorf("reading seccomp profile %s of this node: %w", *p.LocalhostProfile, err)
		}
		return profile, nil
	}
	profile, err := mobyseccomp.GetDefaultProfile(container)
	if err != nil {
		return nil, fmt.Errorf("building the default seccomp profile: %w", err)
	}
	denyAsMissing(profile, "io_setup", "rseq")
	denyAMX(profile)
	return profile, nil
}

// denyAsMissing makes system calls fail with ENOSYS. Programs have a fallback for these calls, whose state would not
// survive a move:
//   - io_setup(2): pending asynchronous I/O would never complete. Databases use blocking threads instead.
//   - rseq(2): allocators such as tcmalloc use it for per-CPU memory, and would write out of bounds on a host with more
//     CPUs.
func denyAsMissing(profile *specs.LinuxSeccomp, calls ...string) {
	removeCalls(profile, calls...)
	missing := uint(unix.ENOSYS)
	profile.Syscalls = append(profile.Syscalls, specs.LinuxSyscall{Names: calls, Action: specs.ActErrno, ErrnoRet: &missing})
}

// removeCalls removes system calls from all rules.
func removeCalls(profile *specs.LinuxSeccomp, calls ...string) {
	for i, rule := range profile.Syscalls {
		profile.Syscalls[i].Names = slices.DeleteFunc(slices.Clone(rule.Names), func(name string) bool { return slices.Contains(calls, name) })
	}
}

// requestFeature is ARCH_REQ_XCOMP_PERM of asm/prctl.h.
const requestFeature = 0x1023

// denyAMX makes the CPU appear to lack AMX. A process must request permission to use the AMX tile registers. CRIU saves
// neither the registers nor the permission, so the next AMX instruction after a move would kill the program. Libraries
// fall back to AVX-512 when the request is denied.
func denyAMX(profile *specs.LinuxSeccomp) {
	const call = "arch_prctl"
	if !slices.ContainsFunc(profile.Syscalls, func(rule specs.LinuxSyscall) bool { return slices.Contains(rule.Names, call) }) {
		return // not on this architecture
	}
	removeCalls(profile, call) // an unconditional rule would override the conditional ones
	unsupported := uint(unix.EOPNOTSUPP)
	argument := func(op specs.LinuxSeccompOperator) []specs.LinuxSeccompArg {
		return []specs.LinuxSeccompArg{{Index: 0, Value: requestFeature, Op: op}}
	}
	profile.Syscalls = append(profile.Syscalls,
		specs.LinuxSyscall{Names: []string{call}, Action: specs.ActAllow, Args: argument(specs.OpNotEqual)},
		specs.LinuxSyscall{Names: []string{call}, Action: specs.ActErrno, ErrnoRet: &unsupported, Args: argument(specs.OpEqualTo)})
}

// readProfile reads a profile in the format of the OCI runtime specification (config-linux.md), as containerd does.
func readProfile(dir, name string) (*specs.LinuxSeccomp, error) {
	f, err := os.OpenInRoot(dir, filepath.Clean(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxProfile))
	if err != nil {
		return nil, err
	}
	// Docker's format has more fields, and ignoring them would change the profile's meaning.
	in := json.NewDecoder(bytes.NewReader(data))
	in.DisallowUnknownFields()
	profile := &specs.LinuxSeccomp{}
	if err := in.Decode(profile); err != nil {
		return nil, err
	}
	if profile.DefaultAction == "" {
		return nil, errors.New("it has no defaultAction")
	}
	if profile.ListenerPath != "" {
		return nil, errors.New("a listener can't be moved to another node")
	}
	return profile, nil
}
