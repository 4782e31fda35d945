package criu

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// On arm64, `criu cpuinfo` fails as false(1) does. That must not stop a move. test/package runs this test under qemu-user.
func TestCPUCheckDoesNotNeedCRIUOnARM(t *testing.T) {
	image, err := DumpCPU(t.Context(), "false")
	require.NoError(t, err)
	require.NoError(t, CheckCPU(t.Context(), "false", image))
}
