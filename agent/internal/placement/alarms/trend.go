package alarms

import (
	"math"
	"slices"
	"time"
)

const (
	// sampleEvery is the time between two measurements.
	sampleEvery = 3 * time.Second
	// maxSamples is the longest window: 30 minutes.
	maxSamples = 600
	// parts is how many parts a window has. Use must grow from each to the next.
	parts = 5
	// reach is how many times its own length a window is extrapolated.
	reach = 10
)

// A trend is the recent use of a resource, in bytes.
type trend struct{ points []point }

// A point sums the time and the growth of all samples so far.
type point struct {
	at    time.Duration
	bytes int64
}

// add appends a sample. Time for which it is not called is cut out of the trend.
func (t *trend) add(elapsed time.Duration, growth int64) {
	var last point
	if n := len(t.points); n > 0 {
		last = t.points[n-1]
	}
	t.points = append(t.points[max(0, len(t.points)-maxSamples+1):], point{last.at + elapsed, last.bytes + growth})
}

// rate returns the bytes a second by which use grew over the last samples, or 0 unless it grew throughout. Medians ignore
// spikes, and a step shows in only one or two parts.
func (t *trend) rate(samples int) float64 {
	if len(t.points) < samples {
		return 0
	}
	var medians []point
	window := t.points[len(t.points)-samples:]
	for part := range slices.Chunk(window, samples/parts) {
		values := make([]int64, len(part))
		for i, p := range part {
			values[i] = p.bytes
		}
		slices.Sort(values)
		medians = append(medians, point{part[len(part)/2].at, values[len(part)/2]})
	}
	var rates []float64
	for i, m := range medians[1:] {
		rates = append(rates, float64(m.bytes-medians[i].bytes)/(m.at-medians[i].at).Seconds())
	}
	slices.Sort(rates)
	rate := (rates[1] + rates[2]) / 2
	perPart := rate * (medians[1].at - medians[0].at).Seconds()
	if rate <= 0 || rates[0] < rate/4 || noise(window, rate) > perPart/3 {
		return 0
	}
	return rate
}

// noise returns how many bytes the samples differ from growth at a rate. It ignores the worst tenth.
func noise(window []point, rate float64) float64 {
	differences := make([]float64, len(window)-1)
	for i, p := range window[1:] {
		differences[i] = math.Abs(float64(p.bytes-window[i].bytes) - rate*(p.at-window[i].at).Seconds())
	}
	slices.Sort(differences)
	return differences[len(differences)*9/10]
}

// A forecast says when a resource runs out.
type forecast struct {
	left    time.Duration
	rate    float64 // bytes a second
	samples int     // the window that shows it
}

// forecast returns the forecast of the shortest window that has one.
func (t *trend) forecast(free int64) (forecast, bool) {
	for _, samples := range []int{10, 30, 100, maxSamples} {
		rate := t.rate(samples)
		if rate > 0 && float64(free) <= rate*reach*float64(samples)*sampleEvery.Seconds() {
			return forecast{time.Duration(float64(free) / rate * float64(time.Second)), rate, samples}, true
		}
	}
	return forecast{}, false
}
