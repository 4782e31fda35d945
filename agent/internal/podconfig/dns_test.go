package podconfig

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/state"
)

func TestWhichPodsUseClusterDNS(t *testing.T) {
	for policy, want := range map[string]struct{ run, applied bool }{
		"": {false, true}, "ClusterFirst": {true, true}, "ClusterFirstWithHostNet": {true, true}, "Default": {}, "None": {},
	} {
		p := state.Pod{Manifest: []byte(`{"spec":{"dnsPolicy":"` + policy + `"}}`)}
		assert.Equal(t, want.run, UsesClusterDNS(state.LevelNetwork, p), policy)
		p.Object.UID = "applied"
		assert.Equal(t, want.applied, UsesClusterDNS(state.LevelNetwork, p), policy)
		assert.False(t, UsesClusterDNS(state.LevelObjects, p), policy)
		p.Kubernetes = &state.KubernetesPod{}
		assert.False(t, UsesClusterDNS(state.LevelNetwork, p), policy)
	}
}
