package units

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// ParseRate parses a link rate such as 200mbit or 1.5gbit, and returns bits per second. The units are powers of 1000,
// as in tc(8). "unlimited" is 0.
func ParseRate(text string) (int64, error) {
	lower := strings.ToLower(strings.TrimSpace(text))
	if lower == "unlimited" {
		return 0, nil
	}
	for _, unit := range []struct {
		suffix string
		bits   float64
	}{{"gbit", 1e9}, {"mbit", 1e6}, {"kbit", 1e3}, {"bit", 1}} {
		number, ok := strings.CutSuffix(lower, unit.suffix)
		if !ok {
			continue
		}
		value, err := strconv.ParseFloat(number, 64)
		if bits := value * unit.bits; err == nil && bits >= 1 && bits <= 1e12 {
			return int64(math.Round(bits)), nil
		}
		break
	}
	return 0, fmt.Errorf("rate %q: want a number from 1bit to 1000gbit with its unit (bit, kbit, mbit, gbit), or unlimited", text)
}
