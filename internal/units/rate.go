package units

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// ParseRate parses a link rate such as 200mbit, 1.5 Gbit/s or 100Mbps, and returns bits per second. The units are powers of 1000,
// as in tc(8). "unlimited" is 0. MBps and mbps are refused, because they can mean bytes, as they do to tc.
func ParseRate(text string) (int64, error) {
	lower := NormalizeRate(text)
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
		value, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
		if bits := value * unit.bits; err == nil && bits >= 1 && bits <= 1e12 {
			return int64(math.Round(bits)), nil
		}
		break
	}
	return 0, fmt.Errorf("rate %q: want a number from 1bit to 1000gbit with its unit (bit, kbit, mbit, gbit), or unlimited", text)
}

// NormalizeRate rewrites the unit of a rate as tc(8) spells it: 100Mbps and 100Mbit/s become 100mbit.
func NormalizeRate(text string) string {
	text = strings.TrimSpace(text)
	for _, bits := range []string{"kbps", "Kbps", "Mbps", "Gbps"} {
		if strings.HasSuffix(text, bits) {
			text = strings.TrimSuffix(text, "bps") + "bit"
		}
	}
	return strings.TrimSuffix(strings.ToLower(text), "/s")
}
