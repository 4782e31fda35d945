package criu

import (
	"fmt"
	"slices"
)

// platform is what a running arm64 program depends on, besides the features in /proc/cpuinfo.
type platform struct {
	pageSize    int    // bytes
	addressBits int    // of user space
	vectorBytes int    // the length of a new process's SVE vectors; 0 without SVE
	signature   string // the algorithm of pointer authentication; "" without it
}

// flags describes the platform like CPU features, so that a pod fits wherever all its node's flags are found.
func (p platform) flags() []string {
	flags := []string{fmt.Sprintf("%dk-pages", p.pageSize>>10)}
	// Pointers stay valid in a larger address space. A program gets more than 48 bits only on request, which preflight refuses.
	for _, bits := range []int{36, 39, 42, 47, 48} {
		if bits <= p.addressBits {
			flags = append(flags, fmt.Sprintf("%d-bit-addresses", bits))
		}
	}
	// A thread keeps its vector length, and a CPU has every shorter power of two.
	for bytes := 16; bytes <= p.vectorBytes; bytes *= 2 {
		flags = append(flags, fmt.Sprintf("%d-bit-sve", 8*bytes))
	}
	if p.signature != "" { // a signature fills the bits above the address
		flags = append(flags, fmt.Sprintf("pointer-auth-%s-%d", p.signature, p.addressBits))
	}
	slices.Sort(flags)
	return flags
}

// signatureOf names the algorithm of pointer authentication, given the CPU's ID_AA64ISAR1_EL1, ID_AA64ISAR2_EL1 and MIDR_EL1.
func signatureOf(isar1, isar2, midr uint64) string {
	switch {
	case isar1>>4&0xf != 0: // APA
		return "qarma5"
	case isar2>>12&0xf != 0: // APA3
		return "qarma3"
	case isar1>>8&0xf != 0: // API: the implementer's own
		return fmt.Sprintf("vendor%02x", midr>>24&0xff)
	}
	return ""
}
