package doctor

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

type hostOn struct {
	Host
	arch     string
	pageSize int
}

func (h hostOn) platform() (string, int) { return h.arch, h.pageSize }

func TestThePatchedCRIUKeepsSVEAndBTI(t *testing.T) {
	h := perfect()
	h.files["/proc/cpuinfo"] = "Features\t: fp sve bti"
	h.programs["criu --version"] = program{"Version: 4.2.1\nGitID: drover+branch-protection+wide-vectors\n", nil}
	require.Equal(t, OK, checkArchitecture(t.Context(), hostOn{h, "arm64", 4096}, config)[0].Level)
}

func TestArchitectureLimitsAreNamed(t *testing.T) {
	for _, tc := range []struct {
		arch     string
		pageSize int
		cpuinfo  string
		level    Level
		found    string
	}{
		{"amd64", 4096, "flags\t\t: fpu sme avx", OK, "amd64"}, // AMD's memory encryption is also called sme
		{"arm64", 4096, "Features\t: fp asimd aes", OK, "4 KiB pages"},
		{"arm64", 16384, "Features\t: fp asimd", OK, "16 KiB pages"},
		{"arm64", 65536, "Features\t: fp asimd", Fail, "64 KiB pages"},
		{"arm64", 4096, "processor\t: 0\nFeatures\t: fp asimd sve sve2", Fail, "SVE"},
		{"arm64", 4096, "Features\t: fp bti", Fail, "BTI"},
		{"arm64", 4096, "Features\t: fp asimd sme", Fail, "SME"},
		{"riscv64", 4096, "", Fail, "riscv64 is not supported"},
	} {
		t.Run(tc.found, func(t *testing.T) {
			h := perfect()
			h.files["/proc/cpuinfo"] = tc.cpuinfo
			report := Examine(t.Context(), hostOn{h, tc.arch, tc.pageSize}, config)
			i := slices.IndexFunc(report.Findings, func(f Finding) bool { return f.Check == "architecture" })
			require.NotEqual(t, -1, i)
			require.Equal(t, tc.level, report.Findings[i].Level)
			require.Contains(t, report.Findings[i].Found, tc.found)
			require.Equal(t, tc.level == Fail, report.Findings[i].Cure != "")
			require.Equal(t, tc.level != Fail, report.Ready)
		})
	}
}
