package preserve

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSocketsBetweenContainersAreRefusedWithAnOlderAgentOrCRIU(t *testing.T) {
	uses := []Use{{SidecarSockets, "nginx (pid 7) in container web"}}
	current := End{"ams", Supported(func(string) bool { return true })}
	require.Empty(t, Losses(uses, current, current))
	for _, kinds := range []Set{nil, Supported(func(string) bool { return false })} {
		lost := Losses(uses, current, End{"fra", kinds})
		require.Len(t, lost, 1)
		require.True(t, lost[0].Refuse)
		require.Contains(t, lost[0].Reason, "nginx (pid 7) in container web has a unix socket connected to another container, which fra can't keep")
	}
}
