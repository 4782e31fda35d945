package wrapper

import (
	"testing"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"github.com/stretchr/testify/require"
)

// The label in the container's configuration stands in for a node with SELinux.
func TestContainerWithAnSELinuxLabelIsUnmovable(t *testing.T) {
	spec := &specs.Spec{Root: &specs.Root{Path: "rootfs"}, Process: &specs.Process{}, Linux: &specs.Linux{CgroupsPath: "/kubepods/pod/app"}}
	const reason = "it has an SELinux label"
	require.NotEqual(t, reason, describe(call{}, t.TempDir(), spec).Unmovable)
	spec.Process.SelinuxLabel = "system_u:system_r:container_t:s0:c12,c34"
	require.Equal(t, reason, describe(call{}, t.TempDir(), spec).Unmovable)
}
