package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// fakeNetworks passes on the changes that it gets.
type fakeNetworks chan *droverv1.NetworkSettings

func (fakeNetworks) GetNetwork(context.Context, *droverv1.GetNetworkRequest) (*droverv1.NetworkSettings, error) {
	return &droverv1.NetworkSettings{ServiceCidr: new("10.87.0.0/16"), Egress: new(true)}, nil
}

func (f fakeNetworks) UpdateNetwork(_ context.Context, change *droverv1.NetworkSettings) (*droverv1.NetworkSettings, error) {
	f <- change
	return change, nil
}

func TestMeshNetworkSendsOnlyTheFlagsThatWereGiven(t *testing.T) {
	changes := make(fakeNetworks, 1)
	socket := serveBackend(t, struct {
		api.Backend
		api.Networks
	}{fake(), changes})
	run := func(flags string) string {
		c, code := drover(t, socket, strings.Fields("mesh network "+flags))
		require.Equal(t, exitOK, code, c.stderr.String())
		return c.stdout.String()
	}
	assert.JSONEq(t, `{"service_cidr": "10.87.0.0/16", "load_balancer_pool": [], "egress": true, "no_masquerade": []}`, run("-o json"))
	assert.Regexp(t, `pool: +none\nEgress: +on\n`, run(""))
	for flags, want := range map[string]*droverv1.NetworkSettings{
		"--egress=false":           {Egress: new(false)},
		"--no-masquerade=":         {NoMasquerade: &droverv1.PrefixList{}},
		"--service-cidr a":         {ServiceCidr: new("a")},
		"--load-balancer-pool a,b": {LoadBalancerPool: &droverv1.PrefixList{Prefixes: []string{"a", "b"}}},
	} {
		run(flags)
		require.Len(t, changes, 1, flags)
		assert.Equal(t, want.String(), (<-changes).String())
	}
}

func TestServiceAndPolicyTables(t *testing.T) {
	objects := []*droverv1.StoredObject{{
		Service: &droverv1.ServiceStatus{Type: "LoadBalancer", ClusterIp: "10.87.0.9", Ports: []string{"80/TCP", "53/UDP"}, Endpoints: 2, Reason: "no pool"},
		Policy:  &droverv1.PolicyStatus{PodSelector: "app=db", Pods: 3},
	}}
	for kind, want := range map[string]string{"Service": `10.87.0.9 +<pending> +80/TCP,53/UDP +2 .* no pool`, "NetworkPolicy": `app=db +3 `} {
		var table strings.Builder
		headings, rows := (&cli{now: time.Now}).objectRows(kind, objects)
		require.NoError(t, ui.Table(&table, headings, rows))
		assert.Regexp(t, want, table.String())
	}
}

func TestApplyWaitsUntilServicesUseAPod(t *testing.T) {
	o, p := &droverv1.StoredObject{Status: &droverv1.ObjectStatus{Phase: "Placed", Desired: 1}}, api.Pod{Phase: api.PodRunning}
	assert.False(t, rolloutOf(o, p).done)
	o.Status.Ready = 1
	assert.True(t, rolloutOf(o, p).done)
}
