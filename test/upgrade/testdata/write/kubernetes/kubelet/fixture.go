package kubelet

import "github.com/drover-mesh/drover/internal/kube/shim"

// WriteFixture saves in a sandbox's bundle the limits that fill has filled in.
func WriteFixture(bundle string, fill func(pointer any)) error {
	var saved savedLimits
	fill(&saved)
	return shim.ReplaceJSON(shim.Container{Bundle: bundle}.RunFile(savedFile), saved)
}
