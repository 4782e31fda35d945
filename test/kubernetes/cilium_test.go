//go:build kubernetes

package kubernetes

import (
	"fmt"
	"testing"
)

// Definitions without an enforcer stand in for Cilium.
func TestPoliciesOfCiliumAreRefused(t *testing.T) {
	e := newExclusiveEnv(t)
	p := e.runPod("ams", "web")
	for _, api := range []struct{ plural, kind, scope string }{
		{"ciliumnetworkpolicies", "CiliumNetworkPolicy", "Namespaced"},
		{"ciliumclusterwidenetworkpolicies", "CiliumClusterwideNetworkPolicy", "Cluster"},
	} {
		definition := api.plural + ".cilium.io"
		t.Cleanup(func() { e.kubectl(east, "delete", "crd", definition) })
		e.apply(east, fmt.Sprintf(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: %s}, spec: {
  group: cilium.io, scope: %s, names: {plural: %s, kind: %s},
  versions: [{name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}`, definition, api.scope, api.plural, api.kind))
		p.awaitPreflight("--to-node=nyc", "")
		e.kubectl(east, "wait", "--for=condition=Established", "crd/"+definition)

		e.apply(east, "{apiVersion: cilium.io/v2, kind: "+api.kind+", metadata: {name: deny}}")
		p.requireRefused("--to-node=nyc", definition+"/deny in cluster east may select the pod")
		e.kubectl(east, "delete", definition+"/deny")
	}
}
