package configs

import (
	"errors"
	"regexp"
	"strconv"

	"github.com/drover-mesh/drover/internal/units"
)

// Size is a number of bytes. 0 means unset.
type Size int64

var errSize = errors.New("not a size")

// sizeSyntax requires a unit: a bare number is more likely a mistake than a count of bytes.
var sizeSyntax = regexp.MustCompile(`^[0-9.]+ *[A-Za-z]+$`)

// sizeUnits are the units of a size, the largest first.
var sizeUnits = []struct {
	name  string
	bytes int64
}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}}

// ParseSize reads a number with a unit: GiB and Gi are powers of 1024, GB and G powers of 1000. "" is none.
func ParseSize(s string) (Size, error) {
	if s == "" {
		return 0, nil
	}
	bytes, err := units.ParseSize(s)
	if err != nil || bytes < 1 || !sizeSyntax.MatchString(s) {
		return 0, errSize
	}
	return Size(bytes), nil
}

// UnmarshalText calls ParseSize.
func (s *Size) UnmarshalText(text []byte) (err error) {
	*s, err = ParseSize(string(text))
	return err
}

// String formats the size in the largest unit that gives a whole number. It returns "" for 0.
func (s Size) String() string {
	if s == 0 {
		return ""
	}
	for _, unit := range sizeUnits {
		if int64(s)%unit.bytes == 0 {
			return strconv.FormatInt(int64(s)/unit.bytes, 10) + unit.name
		}
	}
	return strconv.FormatFloat(float64(s)/(1<<10), 'f', -1, 64) + "KiB"
}
