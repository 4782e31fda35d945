package criu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// cpuImage is CRIU's name for the image that describes a host's CPU.
const cpuImage = "cpuinfo.img"

// maxCPUImage limits the size of such an image in bytes. A real one has about 200.
const maxCPUImage = 64 << 10

// hasCPUImage is false on arm64, where `criu cpuinfo` always fails (criu/arch/aarch64/cpu.c). There DumpCPU returns no
// image and CheckCPU accepts any, which leaves the comparison to CPUFlags.
const hasCPUImage = runtime.GOARCH != "arm64"

// DumpCPU describes this host's CPU in CRIU's format, for CheckCPU on another host.
func DumpCPU(ctx context.Context, program string) ([]byte, error) {
	if !hasCPUImage {
		return nil, nil
	}
	dir, err := os.MkdirTemp("", "drover-cpu-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if out, err := probe(ctx, programOrDefault(program), "cpuinfo", "dump", "-D", dir); err != nil {
		return nil, fmt.Errorf("describing the CPU: %w: %s", err, firstError(out))
	}
	return os.ReadFile(filepath.Join(dir, cpuImage))
}

// CheckCPU returns nil if this host has every instruction and register of the described CPU. Call it before the freeze:
// a restore on a lesser CPU may succeed, and the pod then dies of SIGILL.
func CheckCPU(ctx context.Context, program string, image []byte) error {
	if !hasCPUImage {
		return nil
	}
	if len(image) > maxCPUImage {
		return fmt.Errorf("comparing CPUs: %d bytes are too many for a CPU image", len(image))
	}
	dir, err := os.MkdirTemp("", "drover-cpu-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := os.WriteFile(filepath.Join(dir, cpuImage), image, 0o600); err != nil {
		return err
	}
	if out, err := probe(ctx, programOrDefault(program), "cpuinfo", "check", "-D", dir, "--cpu-cap=ins,fpu"); err != nil {
		return errors.New(firstError(out))
	}
	return nil
}

// programFlags matches the x86 flags for instructions and registers that programs detect by themselves. Hosts may
// differ in the other flags, which concern the kernel, errata and mitigations. The kernel lists all flags in
// arch/x86/include/asm/cpufeatures.h; CRIU's list is x86_ins_capability_mask in criu/arch/x86/cpu.c.
var programFlags = regexp.MustCompile(`^(3dnow\w*|abm|adx|aes|amx_\w+|avx\w*|bmi[12]|cldemote|clflush(opt)?|clwb|clzero|cmov|` +
	`cmpccxadd|cx8|cx16|enqcmd|erms|f16c|fma4?|fpu|fsgsbase|fsrm|fxsr(_opt)?|fzrm|fsrs|fsrc|gfni|hle|kl|lahf_lm|lwp|misalignsse|mmx(ext)?|` +
	`movbe|movdir\w+|mpx|mwaitx|ospke|pclmulqdq|pku|pni|popcnt|prefetchi|rdpid|rdpru|rdrand|rdseed|rdtscp|rtm|sep|serialize|sha\w*|sm[34]|` +
	`s?sse\w*|syscall|tbm|tsc|tsxldtrk|user_shstk|vaes|vpclmulqdq|waitpkg|widekl|xgetbv1|xop|xsave\w*)$`)

// CPUFlags lists the features of this host's CPU that programs may depend on, sorted, by their kernel names. CRIU's own
// comparison does not say which feature is missing. On arm64 it adds flags such as 16k-pages for how the kernel has set the CPU up.
func CPUFlags() ([]string, error) {
	text, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return nil, fmt.Errorf("listing the CPU's features: %w", err)
	}
	flags := parseCPUFlags(string(text))
	return slices.Sorted(slices.Values(append(flags, platformFlags(flags)...))), nil
}

// parseCPUFlags reads the features of the first CPU: "flags" on x86, where only some matter, or "Features" on ARM,
// where nearly all do.
func parseCPUFlags(cpuinfo string) []string {
	for line := range strings.Lines(cpuinfo) {
		name, value, _ := strings.Cut(line, ":")
		flags := strings.Fields(value)
		switch strings.TrimSpace(name) {
		case "Features":
		case "flags":
			flags = slices.DeleteFunc(flags, func(flag string) bool { return !programFlags.MatchString(flag) })
		default:
			continue
		}
		slices.Sort(flags)
		return slices.Compact(flags)
	}
	return nil
}

// MissingFlags returns the wanted flags that a host lacks. It ignores arm64's evtstrm, which is only a timer of the kernel.
func MissingFlags(wanted, has []string) []string {
	return slices.DeleteFunc(slices.Clone(wanted), func(flag string) bool { return flag == "evtstrm" || slices.Contains(has, flag) })
}

// WithoutShadowStacks drops the shadow stack flag, for a pod that uses none. Support depends on the kernel's
// configuration, even on identical CPUs, and few programs request it.
func WithoutShadowStacks(flags []string) []string {
	return slices.DeleteFunc(slices.Clone(flags), func(flag string) bool { return flag == "user_shstk" })
}

func programOrDefault(program string) string {
	if program == "" {
		return detached.CRIU()
	}
	return program
}
