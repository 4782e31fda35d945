// Package schedule says when the runs of a CronJob are due. It uses the parser that Kubernetes uses.
package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // a server may lack the system's zones

	"github.com/robfig/cron/v3"
)

// maxText limits a schedule, in bytes.
const maxText = 1024

// A Schedule is a parsed spec.schedule with its time zone.
type Schedule struct {
	times cron.Schedule
	zone  *time.Location
}

// Parse reads a schedule. Without a zone it is in UTC: any server can lead, and their own zones may differ.
func Parse(text string, zone *string) (s Schedule, err error) {
	switch {
	case len(text) > maxText:
		return s, fmt.Errorf("it is longer than the limit of %d bytes", maxText)
	case strings.Contains(text, "TZ"):
		return s, errors.New("TZ and CRON_TZ are not supported: use spec.timeZone")
	}
	if s.times, err = cron.ParseStandard(text); err != nil {
		return s, fmt.Errorf(`%w; want minute, hour, day of month, month and day of week, such as "30 2 * * 1-5"`, err)
	}
	if every, ok := s.times.(cron.ConstantDelaySchedule); ok && every.Delay < time.Minute {
		return s, errors.New("runs must be at least a minute apart")
	}
	if s.zone = time.UTC; zone == nil {
		return s, nil
	}
	if s.zone, err = time.LoadLocation(*zone); err != nil || *zone == "" || strings.EqualFold(*zone, "Local") {
		return s, fmt.Errorf("%.64q is not a known time zone: want a name such as Europe/Amsterdam", *zone)
	}
	return s, nil
}

// Next returns the first run after a time, or zero if there is none within five years.
func (s Schedule) Next(after time.Time) time.Time { return s.times.Next(after.In(s.zone)).UTC() }

// Latest returns the last run in the interval (after, now], or zero.
func (s Schedule) Latest(after, now time.Time) (latest time.Time) {
	if every, ok := s.times.(cron.ConstantDelaySchedule); ok { // it counts from the last run
		after = after.Truncate(time.Second)
		if runs := now.Sub(after) / every.Delay; runs > 0 {
			return after.Add(runs * every.Delay).UTC()
		}
		return time.Time{}
	}
	// Look back in growing steps, because a long outage may have missed very many runs.
	for back, from := time.Minute, now; latest.IsZero() && from.After(after) && back < 10*365*24*time.Hour; back *= 2 {
		if from = now.Add(-back); from.Before(after) {
			from = after
		}
		for t := s.Next(from); !t.IsZero() && !t.After(now); t = s.Next(t) {
			latest = t
		}
	}
	return latest
}

// Upcoming returns the first run after now, given the time of the last one.
func (s Schedule) Upcoming(last, now time.Time) time.Time {
	if latest := s.Latest(last, now); !latest.IsZero() {
		return s.Next(latest)
	}
	return s.Next(last)
}
