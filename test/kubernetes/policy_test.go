//go:build kubernetes

package kubernetes

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// reaches waits until a pod can open a connection to an address, or until it can't.
func (p *pod) reaches(address string, want bool) {
	p.e.t.Helper()
	host, port, _ := net.SplitHostPort(address)
	p.e.eventually(fmt.Sprintf("%s reaches %s: %t", p.Name, address, want), func() error {
		if out := p.exec(fmt.Sprintf("nc -w 2 %s %s -e true && echo open || echo closed", host, port)); strings.Contains(out, "open") != want {
			return errors.New(out)
		}
		return nil
	})
}

// The lab's CNI enforces nothing, so every drop is drover's.
func TestNetworkPoliciesHoldForAMovedPod(t *testing.T) {
	e := newExclusiveEnv(t)
	web, friend, stranger, abroad := e.runPod("ams", "web"), e.runPod("ams", "friend"), e.runPod("nyc", "stranger"), e.runPod("fra", "abroad")
	const policy = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: %s}, spec: {podSelector: {matchLabels: {app: %s}}, %s}}"
	const friends = "[{podSelector: {matchLabels: {app: friend}}}]"
	older := stranger.dial(web.counter())
	e.apply(east, fmt.Sprintf(policy, "in", "web", "ingress: [{from: "+friends+"}]"))
	web = web.migrate("--to-node", "nyc")
	friend.reaches(web.counter(), true)
	stranger.reaches(web.counter(), false)
	web.reaches(stranger.counter(), true)

	e.apply(east, fmt.Sprintf(policy, "out", "web", "policyTypes: [Egress], egress: [{to: "+friends+", ports: [{port: 7000}]}]"))
	web.reaches(stranger.counter(), false)
	web.reaches(friend.counter(), true)
	for _, app := range []string{"friend", "stranger"} {
		e.kubectl(east, "label", "pod", "stranger", "--overwrite", "app="+app)
		stranger.reaches(web.counter(), app == "friend")
	}
	e.on("nyc", "nft", "delete table inet drover-policy")
	e.signalAgent("nyc", "KILL")
	e.awaitAgents()
	stranger.reaches(web.counter(), false)

	const toWest = "--to-cluster=" + west
	e.apply(east, fmt.Sprintf(policy, "db", "friend", "ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]"))
	web.requireRefused(toWest, "db admits the pod by a selector")
	e.kubectl(east, "delete", "networkpolicy", "db")
	web.requireRefused(toWest, "limits the pod's egress in cluster east")
	const home = "[{ipBlock: {cidr: 10.244.0.0/16}}]"
	e.apply(west, fmt.Sprintf(policy, "both", "web", "ingress: [{from: "+home+"}], egress: [{to: "+home+"}]"))
	web = web.migrate(toWest)
	friend.reaches(web.counter(), true)
	web.reaches(friend.counter(), true)
	stranger.reaches(web.counter(), false)
	web.reaches(stranger.counter(), false)
	web.reaches(abroad.counter(), false)
	e.unbroken(older)

	e.kubectl(west, "annotate", "namespace", e.ns, annotation.NetworkPolicy+"=ignore")
	web.reaches(abroad.counter(), true)
}

// A definition without an enforcer stands in for Calico.
func TestPoliciesOfOtherAPIs(t *testing.T) {
	e := newExclusiveEnv(t)
	const definition = "networkpolicies.crd.projectcalico.org"
	t.Cleanup(func() { e.kubectl(east, "delete", "crd", definition) })
	e.apply(east, `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: `+definition+`}, spec: {
  group: crd.projectcalico.org, scope: Namespaced, names: {plural: networkpolicies, kind: NetworkPolicy},
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}`)
	p := e.runPod("ams", "web").migrate("--to-node", "nyc")

	e.apply(east, "{apiVersion: crd.projectcalico.org/v1, kind: NetworkPolicy, metadata: {name: later}}")
	const gap = definition + "/later in cluster east may select the pod"
	e.eventually("an event and a metric report it", func() error {
		events := e.kubectl(east, "get", "events", "--field-selector=reason=PolicyNotEnforced")
		metric := regexp.MustCompile(`(?m)^drover_policy_unenforced_pods.*`).FindString(e.metrics("nyc"))
		if !strings.Contains(events, gap) || !strings.HasSuffix(metric, "} 1") {
			return errors.New(events + metric)
		}
		return nil
	})
	p.requireRefused("--to-node=ams", gap)
	e.kubectl(east, "annotate", "namespace", e.ns, annotation.NetworkPolicy+"=best-effort")
	m, err := p.tryMigrate("--to-node=ams")
	require.NoError(t, err)
	require.Contains(t, strings.Join(m.Status.Warnings, "\n"), gap)
}
