package configs

import (
	"strings"
	"time"

	"github.com/drover-mesh/drover/internal/units"
)

// Duration is a time.Duration in Go's syntax. 0 is written as "" and means never.
type Duration time.Duration

// UnmarshalText accepts "", anything that time.ParseDuration accepts, and forms such as 1d and 5 minutes.
func (d *Duration) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		*d = 0
		return nil
	}
	parsed, err := time.ParseDuration(string(text))
	if err != nil {
		parsed, err = units.ParseDuration(string(text))
	}
	*d = Duration(parsed)
	return err
}

// String formats the duration without trailing zero units, such as "10m".
func (d Duration) String() string {
	if d == 0 {
		return ""
	}
	s := time.Duration(d).String()
	for _, nought := range []string{"0s", "0m"} {
		if short, ok := strings.CutSuffix(s, nought); ok && strings.TrimRight(short, "hm") != short {
			s = short
		}
	}
	return s
}
