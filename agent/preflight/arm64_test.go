package preflight

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

const ordinaryMappings = "aaaab000-aaaac000 r-xp 00000000 fe:00 7 /bin/sh\nRss: 4 kB\nVmFlags: rd ex bt\nfffffffdf000-1000000000000 rw-p 00000000 00:00 0 [stack]\n"

func TestMappingsThatCRIULosesOnARMAreNamed(t *testing.T) {
	require.Empty(t, unmovableMappings(ordinaryMappings))
	for line, want := range map[string]string{
		"VmFlags: rd wr mt\n": "MTE", "VmFlags: rd wr ss\n": "GCS", "8000000000000-8000000001000 rw-p 00000000 00:00 0\n": "48 bits",
	} {
		found := unmovableMappings(ordinaryMappings + line + line)
		require.Len(t, found, 1, line)
		require.Contains(t, found[0].reason, want)
	}
}

func TestTheCPUDecidesWhichRegistersMustBeKept(t *testing.T) {
	scan := func(features ...string) *scanner {
		sc := &scanner{armFeatures: features, uses: map[preserve.Kind][]*process{}}
		require.NoError(t, sc.checkARM(&process{pid: os.Getpid()}))
		return sc
	}
	require.Empty(t, scan("fp").uses)
	require.Contains(t, scan("fp", "sve").uses, preserve.ScalableVectors)
	require.Contains(t, scan("bti", "fp").uses, preserve.BranchTargets)
	require.Contains(t, scan("fp", "sme").findings[0].reason, "SME")
}

func FuzzUnmovableMappings(f *testing.F) {
	f.Add(ordinaryMappings)
	f.Fuzz(func(t *testing.T, list string) { require.LessOrEqual(t, len(unmovableMappings(list)), 3) })
}
