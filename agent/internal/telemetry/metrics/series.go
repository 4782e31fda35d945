package metrics

import (
	"runtime"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/drover-mesh/drover/state"
)

// family is a metric whose values are read during a scrape.
type family struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

func gauge(name, help string, labels ...string) family {
	return family{prometheus.NewDesc(name, help, labels, nil), prometheus.GaugeValue}
}

func counter(name, help string, labels ...string) family {
	return family{prometheus.NewDesc(name, help, labels, nil), prometheus.CounterValue}
}

// scrape receives the values of one scrape.
type scrape chan<- prometheus.Metric

func (s scrape) add(f family, value float64, labels ...string) {
	m, err := prometheus.NewConstMetric(f.desc, f.kind, value, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(f.desc, err) // it is logged, and the rest is served
	}
	s <- m
}

// collector adapts a function to [prometheus.Collector].
type collector func(scrape)

// Describe announces nothing, because the metrics of pods and moves come and go.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }

var build = gauge("drover_build_info", "Always 1. The labels describe this build of the agent.", "version", "goversion", "feature_level")

func buildInfo(version string) collector {
	return func(s scrape) { s.add(build, 1, version, runtime.Version(), strconv.Itoa(int(state.MaxFeatureLevel))) }
}

// oneIf returns 1 for true, and 0 for false.
func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
