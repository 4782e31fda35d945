// Package resource reads the names that users give to pods, nodes and applied objects, in kubectl's forms.
package resource

import (
	"slices"
	"strings"
)

// A Kind is a type of resource.
type Kind struct {
	Name    string   // as in a manifest
	Aliases []string // the plural, then kubectl's short name
}

// The kinds that are no applied objects, or not always.
const (
	Pod  = "Pod"
	Node = "Node"
)

// ObjectKinds returns the kinds that exist only as applied objects.
func ObjectKinds() []Kind {
	return []Kind{
		{"Deployment", []string{"deployments", "deploy"}}, {"StatefulSet", []string{"statefulsets", "sts"}},
		{"DaemonSet", []string{"daemonsets", "ds"}}, {"Job", []string{"jobs"}}, {"CronJob", []string{"cronjobs", "cj"}},
		{"ConfigMap", []string{"configmaps", "cm"}}, {"Secret", []string{"secrets"}},
		{"PersistentVolumeClaim", []string{"persistentvolumeclaims", "pvc"}},
		{"Service", []string{"services", "svc"}}, {"NetworkPolicy", []string{"networkpolicies", "netpol"}},
		{"PodDisruptionBudget", []string{"poddisruptionbudgets", "pdb"}}, {"Namespace", []string{"namespaces", "ns"}},
	}
}

// Kinds returns all kinds.
func Kinds() []Kind {
	return append([]Kind{{Pod, []string{"pods", "po"}}, {Node, []string{"nodes", "no"}}}, ObjectKinds()...)
}

// KindOf returns the kind that a word names, or "". As in kubectl, an API group may follow: deployment.apps.
func KindOf(word string) string {
	word, _, _ = strings.Cut(strings.ToLower(word), ".")
	for _, k := range Kinds() {
		if word == strings.ToLower(k.Name) || slices.Contains(k.Aliases, word) {
			return k.Name
		}
	}
	return ""
}

// Plural returns a kind's name for lists, such as "networkpolicies".
func Plural(kind string) string {
	all := Kinds()
	return all[slices.IndexFunc(all, func(k Kind) bool { return k.Name == kind })].Aliases[0]
}

// Namespaced reports whether resources of a kind are in a namespace.
func Namespaced(kind string) bool { return kind != Node && kind != "Namespace" }

// MakesPods reports whether objects of a kind own pods, directly or through Jobs.
func MakesPods(kind string) bool {
	return slices.Contains([]string{"Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob"}, kind)
}

// Instead says what to use in place of a Kubernetes kind that drover does not have. It returns "" for other words.
func Instead(word string) string {
	word, _, _ = strings.Cut(strings.ToLower(word), ".")
	for names, advice := range map[string]string{
		"replicaset replicasets rs replicationcontroller replicationcontrollers rc": "a Deployment owns its pods itself; drover rollout history shows its revisions",
		"persistentvolume persistentvolumes pv":                                     "drover volume ls shows the volumes",
		"endpoints ep endpointslice endpointslices":                                 "drover describe service NAME shows its pods",
		"ingress ingresses ing":                                                     "run a proxy on ports 80 and 443, as in docs/network/https.md",
		"horizontalpodautoscaler horizontalpodautoscalers hpa":                      "use drover scale",
		"serviceaccount serviceaccounts sa role roles rolebinding rolebindings":     "drover user ls shows who may use the mesh",
	} {
		if slices.Contains(strings.Fields(names), word) {
			return advice
		}
	}
	return ""
}
