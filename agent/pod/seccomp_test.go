package pod

import (
	"slices"
	"testing"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
)

// The calls that programs need at startup still work, such as setting up thread-local storage.
func TestOnlyTilesAreRefused(t *testing.T) {
	profile := &specs.LinuxSeccomp{Syscalls: []specs.LinuxSyscall{{Names: []string{"arch_prctl", "read"}, Action: specs.ActAllow}}}
	denyAMX(profile)
	require.Equal(t, []string{"read"}, profile.Syscalls[0].Names)
	require.Len(t, profile.Syscalls, 3)
	others, tiles := profile.Syscalls[1], profile.Syscalls[2]
	require.Equal(t, specs.ActAllow, others.Action)
	require.Equal(t, []specs.LinuxSeccompArg{{Value: requestFeature, Op: specs.OpNotEqual}}, others.Args)
	require.Equal(t, specs.ActErrno, tiles.Action)
	require.EqualValues(t, unix.EOPNOTSUPP, *tiles.ErrnoRet)
	require.Equal(t, []specs.LinuxSeccompArg{{Value: requestFeature, Op: specs.OpEqualTo}}, tiles.Args)

	denyAMX(&specs.LinuxSeccomp{}) // another architecture has no such call
}

func TestPodsFindAnOlderKernel(t *testing.T) {
	profile, err := new(Runtime).seccomp(corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}, &specs.Spec{Process: &specs.Process{Capabilities: &specs.LinuxCapabilities{}}})
	require.NoError(t, err)
	for _, call := range []string{"io_setup", "rseq"} {
		var rules []specs.LinuxSyscall
		for _, rule := range profile.Syscalls {
			if slices.Contains(rule.Names, call) {
				rules = append(rules, rule)
			}
		}
		require.Len(t, rules, 1, call)
		require.Equal(t, specs.ActErrno, rules[0].Action)
		require.EqualValues(t, unix.ENOSYS, *rules[0].ErrnoRet)
	}
}
