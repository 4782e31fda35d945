// Package units parses and formats sizes, link rates and durations, so that flags, configuration and messages agree on them.
package units

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// maxSize leaves room to add two sizes without overflow.
const maxSize = math.MaxInt64 / 2

var errSize = errors.New("want a size such as 8MiB or 500mb")

// ParseSize parses a number of bytes, such as 512, 64KiB, 1.5GiB or 500mb. KiB, MiB, GiB and TiB are powers of 1024;
// KB, MB, GB and TB are powers of 1000. The B may be left out, as in Kubernetes. Case does not matter, except that a
// lone m is refused: to Kubernetes it means a thousandth. A fraction is rounded to the nearest byte.
func ParseSize(text string) (int64, error) {
	milli := strings.HasSuffix(strings.TrimSpace(text), "m")
	text = strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), "+")
	suffix := strings.TrimLeft(text, "0123456789.")
	number, err := strconv.ParseFloat(strings.TrimSuffix(text, suffix), 64)
	unit, known := map[string]float64{
		"": 1, "b": 1,
		"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
		"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
		"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
		"k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12,
	}[strings.TrimSpace(suffix)]
	if err != nil || !known || milli || number*unit > maxSize {
		return 0, errSize
	}
	return int64(math.Round(number * unit)), nil
}

// Size formats a number of bytes with a binary unit and about three digits: "512 B", "1.5 GiB", "300 MiB".
func Size(bytes int64) string {
	if bytes < 1024 {
		return fmt.Sprintf("%d B", bytes)
	}
	value, unit := float64(bytes), ""
	for _, unit = range []string{"KiB", "MiB", "GiB", "TiB"} {
		value /= 1024
		if value < 999.5 {
			break
		}
	}
	if value < 99.95 {
		return fmt.Sprintf("%.1f %s", value, unit)
	}
	return fmt.Sprintf("%.0f %s", value, unit)
}
