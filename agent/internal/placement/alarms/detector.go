package alarms

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

const (
	// warmUp is how long the growth of a pod that has started or arrived is no leak.
	warmUp = time.Minute
	// quietTime is how long an alarm outlasts its cause.
	quietTime = 5 * time.Minute
	// probation is how long a new pod is a suspect for the alarms that can't be traced to a pod.
	probation = 24 * time.Hour
	// warnFactor times drainWithin is how long before the failure an alarm begins.
	warnFactor = 6

	// fullDisk is the free space below which a disk is full, unless that is more than a hundredth of it.
	fullDisk = 256 << 20

	// The percentages of stalled time that raise an alarm.
	memoryStalls       = 10
	urgentMemoryStalls = 40
	ioStalls           = 50
)

// Sensors measure a node.
type Sensors interface {
	Read() Reading
	// PodMemory returns the bytes that a pod uses, without its page cache.
	PodMemory(state.Pod) int64
}

// A detector turns a node's measurements into alarms. It has no clock.
type detector struct {
	node        string
	sensors     Sensors
	drainWithin time.Duration

	last   time.Time
	moving bool                 // at the last sample
	gauges map[string]*series   // by Gauge.Where
	pods   map[string]*series   // by UID
	found  map[string]time.Time // when each alarm's cause was last seen
}

// A series follows one resource or pod.
type series struct {
	trend
	began time.Time
	used  int64
}

// sample measures the node, and returns the alarms that it should have in place of the current ones.
func (d *detector) sample(now time.Time, v state.View, current []state.Alarm) []state.Alarm {
	// A move's buffers and its arriving data look like a leak, but the target has checked that they fit.
	moving := slices.ContainsFunc(v.OpenMigrations(), func(m state.Migration) bool { return m.Target == d.node || m.Source == d.node })
	elapsed := now.Sub(d.last)
	if moving || d.moving || d.last.IsZero() {
		elapsed = 0
	}
	d.last, d.moving = now, moving

	r, warming := d.sensors.Read(), d.samplePods(now, v, elapsed)
	alarms, exhausted, gauges := d.stalls(now, r), map[string]bool{}, map[string]*series{}
	for _, g := range r.Gauges {
		s, known := d.gauges[g.Where]
		if !known {
			s = new(series)
		}
		growth := g.Total - g.Free - s.used
		if gauges[g.Where], s.used = s, g.Total-g.Free; g.Resource == memory {
			growth -= warming
		}
		if known && elapsed > 0 {
			s.add(elapsed, growth)
		}
		exhausted[g.Resource] = exhausted[g.Resource] || g.Free < g.Total/20
		other, both := alarms[g.Resource]
		if a, ok := d.shortage(now, g, s); ok && (!both || a.Expected.Before(other.Expected)) {
			alarms[g.Resource] = a
		}
	}
	d.gauges = gauges
	return d.steady(now, alarms, current, exhausted)
}

// samplePods follows the pods that are new or may be evacuated. It returns how much the new ones have grown.
func (d *detector) samplePods(now time.Time, v state.View, elapsed time.Duration) (warming int64) {
	pods := map[string]*series{}
	for _, p := range v.PodsAt(d.node) {
		s, known := d.pods[p.UID]
		if !known {
			s = &series{began: now}
		}
		pods[p.UID] = s
		young := now.Sub(s.began) < warmUp
		if !young && p.Kubernetes == nil && !optsIn(v, p) { // only the cluster has the current annotations of its pods
			continue
		}
		growth := d.sensors.PodMemory(p) - s.used
		if s.used += growth; young {
			warming += growth
		}
		if elapsed > 0 {
			s.add(elapsed, growth)
		}
	}
	d.pods = pods
	return warming
}

// shortage returns the alarm for a resource that is mostly used, and will run out soon. A disk can fill too fast for a forecast.
func (d *detector) shortage(now time.Time, g Gauge, s *series) (state.Alarm, bool) {
	if g.Resource == disk && g.Free < min(fullDisk, g.Total/100) {
		return state.Alarm{
			Name: disk, Urgent: true, Suspects: d.newPods(now),
			Message: fmt.Sprintf("became full, with %s free %s: pods may fail to start or to write", units.Size(g.Free), g.Where),
		}, true
	}
	if g.Free > g.Total/2 || g.Resource == disk && g.Free > g.Total/5 {
		return state.Alarm{}, false
	}
	f, ok := s.forecast(g.Free)
	if !ok || f.left/warnFactor > d.drainWithin {
		return state.Alarm{}, false
	}
	a := state.Alarm{
		Name: g.Resource, Expected: now.Add(f.left), Urgent: f.left <= d.drainWithin, Suspects: d.newPods(now),
		Message: fmt.Sprintf("%s free %s, falling by %s a minute", units.Size(g.Free), g.Where, units.Size(int64(60*f.rate))),
	}
	if g.Resource == memory {
		a.Suspects = d.suspects(func(pod *series) bool { return pod.rate(f.samples) > f.rate/10 })
	}
	return a, true
}

func (d *detector) stalls(now time.Time, r Reading) map[string]state.Alarm {
	alarms := map[string]state.Alarm{}
	for resource, limit := range map[string]float64{memory: memoryStalls, "io": ioStalls} {
		if name, percent := resource+"-pressure", r.Stalls[resource]; percent >= limit {
			alarms[name] = state.Alarm{
				Name: name, Urgent: resource == memory && percent >= urgentMemoryStalls, Suspects: d.newPods(now),
				Message: fmt.Sprintf("all tasks were stalled for %.0f%% of a minute", percent),
			}
		}
	}
	return alarms
}

func (d *detector) newPods(now time.Time) []string {
	return d.suspects(func(pod *series) bool { return now.Sub(pod.began) < probation })
}

func (d *detector) suspects(is func(pod *series) bool) []string {
	uids := slices.DeleteFunc(slices.Sorted(maps.Keys(d.pods)), func(uid string) bool { return !is(d.pods[uid]) })
	return uids[:min(len(uids), state.MaxSuspects)]
}

// steady keeps the current alarms until their cause has been gone for a while. A resource that has run out no longer falls, so
// it counts as a cause. An earlier agent's alarms get the same time.
func (d *detector) steady(now time.Time, alarms map[string]state.Alarm, current []state.Alarm, exhausted map[string]bool) []state.Alarm {
	found := map[string]time.Time{}
	for _, old := range current {
		fresh, again := alarms[old.Name]
		seen, known := d.found[old.Name]
		if again || !known || exhausted[old.Name] {
			seen = now
		}
		found[old.Name] = seen
		if now.Sub(seen) < quietTime && (old.Urgent || !fresh.Urgent) {
			alarms[old.Name] = old
		}
	}
	d.found = found
	return slices.Collect(maps.Values(alarms))
}
