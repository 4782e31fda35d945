package units

import (
	"errors"
	"math"
	"regexp"
	"strings"
	"time"
)

var (
	errDuration  = errors.New("want a duration such as 500ms, 30s, 1h30m or 2d")
	durationPart = regexp.MustCompile(`^([0-9.]+) *([a-zµμ]+) *`)
)

// ParseDuration parses a duration that is not negative. Beyond time.ParseDuration, it accepts days of 24 hours, spaces
// and units in words: 2d, 1h 30m, 5 seconds.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return d, nil
	}
	var sum time.Duration
	for {
		part := durationPart.FindStringSubmatch(text)
		if part == nil {
			return 0, errDuration
		}
		unit, factor := part[2], time.Duration(1)
		switch unit {
		case "sec", "secs", "second", "seconds", "min", "mins", "minute", "minutes", "hour", "hours":
			unit = unit[:1]
		case "d", "day", "days":
			unit, factor = "h", 24
		}
		d, err := time.ParseDuration(part[1] + unit)
		if err != nil || d > (math.MaxInt64-sum)/factor {
			return 0, errDuration
		}
		sum += d * factor
		if text = text[len(part[0]):]; text == "" {
			return sum, nil
		}
	}
}
