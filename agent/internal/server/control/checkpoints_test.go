package control

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestACheckpointFitsAPodThatNeededNoRestart(t *testing.T) {
	manifest := func(metadata, spec string) []byte {
		return fmt.Appendf(nil, "{apiVersion: v1, kind: Pod, metadata: {name: db, %s}, spec: {containers: [{name: db, image: db}], %s}}", metadata, spec)
	}
	h, released := new(Checkpoints), manifest("", "enableServiceLinks: true")
	require.True(t, h.SameSpec(released, manifest("namespace: default, labels: {tier: gold}", "")))
	require.False(t, h.SameSpec(released, manifest("", "hostname: other")))
}
