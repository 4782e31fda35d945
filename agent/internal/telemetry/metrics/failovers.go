package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/drover-mesh/drover/state"
)

// Failovers counts the decisions that this node takes as the leader about the pods of lost nodes.
type Failovers struct {
	total    *prometheus.CounterVec
	stranded prometheus.Gauge
}

func newFailovers() *Failovers {
	f := &Failovers{
		total: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "drover_failovers_total", Help: "Pods of lost nodes that this node, as the leader, gave to another; by what they resumed from.",
		}, []string{"origin"}),
		stranded: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "drover_failover_stranded_pods", Help: "Pods of lost nodes that no other node can take. Only the leader knows them.",
		}),
	}
	for _, origin := range []state.OriginKind{state.OriginImage, state.OriginStandby, state.OriginFrozen} {
		f.total.WithLabelValues(string(origin))
	}
	return f
}

// FailedOver counts a committed failover.
func (f *Failovers) FailedOver(origin state.OriginKind) {
	f.total.WithLabelValues(string(origin)).Inc()
}

// Stranded records how many pods wait for a node that can take them.
func (f *Failovers) Stranded(pods int) { f.stranded.Set(float64(pods)) }
