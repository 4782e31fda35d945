package criu

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// idRegisters reads ID_AA64ISAR1_EL1, ID_AA64ISAR2_EL1 and MIDR_EL1. The kernel emulates that if it lists the feature cpuid.
func idRegisters() (isar1, isar2, midr uint64)

// platformFlags describes this host, whose CPU has these features.
func platformFlags(features []string) []string {
	p := platform{pageSize: os.Getpagesize(), addressBits: addressBits()}
	text, _ := os.ReadFile("/proc/sys/abi/sve_default_vector_length") // absent without SVE
	p.vectorBytes, _ = strconv.Atoi(strings.TrimSpace(string(text)))
	if slices.Contains(features, "paca") && slices.Contains(features, "cpuid") {
		p.signature = signatureOf(idRegisters())
	}
	return p.flags()
}

// addressBits finds the highest address at which the kernel would map a page.
func addressBits() int {
	const least, most = 36, 52
	page := uintptr(os.Getpagesize())
	for bits := most; bits > least; bits-- {
		at, _, errno := unix.Syscall6(unix.SYS_MMAP, 1<<(bits-1), page, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_FIXED_NOREPLACE, ^uintptr(0), 0)
		if errno == 0 {
			_, _, _ = unix.Syscall(unix.SYS_MUNMAP, at, page, 0) // it can't fail for a whole mapping
		}
		if at == 1<<(bits-1) || errors.Is(errno, unix.EEXIST) {
			return bits
		}
	}
	return least
}
