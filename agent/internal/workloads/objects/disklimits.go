package objects

import (
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/drover-mesh/drover/agent/pod"
)

// sameButDiskLimits compares two pod templates. A Job may change those limits: its pod waits for a higher one, and a manifest
// that was stored at a lower feature level lacks them.
func sameButDiskLimits(before, after any) bool {
	var templates [2]corev1.PodTemplateSpec
	data, err := json.Marshal([]any{before, after})
	if err != nil || json.Unmarshal(data, &templates) != nil {
		return false
	}
	for i := range templates {
		templates[i].Spec = *pod.WithoutDiskLimits(&templates[i].Spec)
	}
	return equality.Semantic.DeepEqual(templates[0], templates[1])
}
