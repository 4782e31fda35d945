//go:build root

package policy

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

type apiServer struct {
	kube.Policies
	scope func() (kube.PolicyScope, error)
}

func (a apiServer) Scope(context.Context, state.View, []kube.Move) (kube.PolicyScope, error) {
	return a.scope()
}

func TestARestartedAgentRepairsTheTableWithoutTheAPIServer(t *testing.T) {
	file, down := t.TempDir()+"/policies.json", errors.New("it is down")
	start := func(scope func() (kube.PolicyScope, error)) error {
		k := Kubelet{State: &agenttest.Instant{Machine: state.New()}, Policies: apiServer{scope: scope}, File: file, Log: slog.New(slog.DiscardHandler)}
		return k.sync(t.Context())
	}
	agenttest.OnBareHost(t, func() {
		assert.NoError(t, start(func() (kube.PolicyScope, error) { return denyingScope(), nil }))
		agenttest.Run(t, "nft", "flush ruleset")
		assert.ErrorIs(t, start(func() (kube.PolicyScope, error) {
			agenttest.Run(t, "sh", "-c", "nft list ruleset | grep '10.244.1.5 : jump ingress'") // before the wait for an answer
			return kube.PolicyScope{}, down
		}), down)
	})
}
