package drill

import (
	"encoding/json"
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/check"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// checksOf returns a drill's checks in the order in which they finish: the mesh settles first, and copies are counted last.
func checksOf(s scenario.Scenario, t check.Target, place Place) []check.Check {
	checks := []check.Check{check.Settled(t)}
	for _, p := range s.Checks.Probes {
		checks = append(checks, check.Probe(t, p))
	}
	if place.Check != nil {
		checks = append(checks, place.Check(t))
	}
	return append(checks, check.NoLeaks(t), check.SingleCopy(t))
}

// defaultProbes returns a probe of the first TCP port that the pod declares, if there is one.
func defaultProbes(pod api.Pod) []scenario.Probe {
	var manifest struct {
		Spec struct {
			Containers []struct {
				Ports []struct {
					ContainerPort int    `json:"containerPort"`
					Protocol      string `json:"protocol"`
				} `json:"ports"`
			} `json:"containers"`
		} `json:"spec"`
	}
	_ = json.Unmarshal(pod.Manifest, &manifest) // the plan notes that there is no probe
	for _, c := range manifest.Spec.Containers {
		for _, port := range c.Ports {
			if port.Protocol == "" || port.Protocol == "TCP" {
				return []scenario.Probe{{Name: fmt.Sprintf("tcp-%d", port.ContainerPort), TCP: &scenario.TCP{Port: port.ContainerPort}}}
			}
		}
	}
	return nil
}
