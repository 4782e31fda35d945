package units

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "512": 512, "+512": 512, "3B": 3, "64KiB": 64 << 10, "8mib": 8 << 20, " 2 GiB ": 2 << 30, "2TiB": 2 << 40,
		"100Gi": 100 << 30, "20G": 20e9, "5M": 5e6, "7kb": 7000, "500mb": 500e6, "1GB": 1e9, "2TB": 2e12, "2147483647gb": 2147483647e9,
		"1.5GiB": 3 << 29, "0.5KiB": 512, ".5KiB": 512, "1.KiB": 1024, "0.001KiB": 1,
	} {
		got, err := ParseSize(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "500m", "MiB", ".", "-1", "++1", "1e3MiB", "infGiB", "NaN", "0x10", "1.2.3MiB", "1 2", "5 bananas", "99999999999TiB"} {
		_, err := ParseSize(text)
		assert.ErrorContains(t, err, "want a size", text)
	}
}

func TestSize(t *testing.T) {
	for bytes, want := range map[int64]string{
		0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 99 << 10: "99.0 KiB", 100 << 10: "100 KiB", 1000 << 10: "1.0 MiB",
		3 << 29: "1.5 GiB", 5000 << 40: "5000 TiB",
	} {
		assert.Equal(t, want, Size(bytes))
	}
}

func TestParseRate(t *testing.T) {
	for text, want := range map[string]int64{"100Mbps": 100e6, "2 Gbit/s": 2e9, "8bit": 8, "64kbit": 64e3, "200mbit": 200e6, "1.5gbit": 1.5e9, " 1GBIT ": 1e9, "unlimited": 0} {
		got, err := ParseRate(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "200", "mbit", "-1mbit", "0mbit", "NaNmbit", "Infgbit", "1001gbit", "5mbyte", "5MBps", "5mbps"} {
		_, err := ParseRate(text)
		assert.ErrorContains(t, err, "want a number", text)
	}
}

// A size that parses is not negative, and its formatted form parses to the same value within the rounding of Size.
func FuzzParseSize(f *testing.F) {
	for _, seed := range []string{"0", "1023", "1.04KiB", "999.6 mib", "500mb", "4194303TiB", "1.2.3", "-1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		bytes, err := ParseSize(text)
		if err != nil {
			return
		}
		require.GreaterOrEqual(t, bytes, int64(0))
		again, err := ParseSize(Size(bytes))
		require.NoError(t, err)
		require.InDelta(t, bytes, again, 0.05*float64(bytes))
	})
}

// A rate that parses is in range, and parses to the same value when written in bits.
func FuzzParseRate(f *testing.F) {
	for _, seed := range []string{"1bit", "1.5gbit", "1e3mbit", "unlimited", "NaNkbit"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		bits, err := ParseRate(text)
		if err != nil || bits == 0 {
			return
		}
		again, err := ParseRate(fmt.Sprint(bits, "bit"))
		require.NoError(t, err)
		require.Equal(t, bits, again)
	})
}
