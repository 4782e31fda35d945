package metrics

import "github.com/prometheus/client_golang/prometheus"

// Policies has the figures of a Kubernetes cluster's network policies.
type Policies struct{ unenforced prometheus.Gauge }

func newPolicies() Policies {
	return Policies{prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "drover_policy_unenforced_pods", Help: "Moved pods on this Kubernetes node that a policy of an API that drover can't enforce may select.",
	})}
}

// Unenforced records how many such pods there are.
func (p Policies) Unenforced(pods int) { p.unenforced.Set(float64(pods)) }
