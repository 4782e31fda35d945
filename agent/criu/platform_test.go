package criu

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAPodFitsOnlyWhereItsPointersAndVectorsDo(t *testing.T) {
	for name, c := range map[string]struct {
		from, to platform
		lacks    string
	}{
		"the same":                 {platform{4096, 48, 32, "qarma5"}, platform{4096, 48, 32, "qarma5"}, ""},
		"larger pages":             {platform{4096, 48, 0, ""}, platform{16384, 48, 0, ""}, "4k-pages"},
		"smaller pages":            {platform{16384, 47, 0, ""}, platform{4096, 48, 0, ""}, "16k-pages"},
		"narrower addresses":       {platform{4096, 48, 0, ""}, platform{4096, 39, 0, ""}, "42-bit-addresses 47-bit-addresses 48-bit-addresses"},
		"wider addresses":          {platform{4096, 39, 0, ""}, platform{4096, 48, 0, ""}, ""},
		"52 bits are not used":     {platform{4096, 52, 0, ""}, platform{4096, 48, 0, ""}, ""},
		"shorter vectors":          {platform{4096, 48, 32, ""}, platform{4096, 48, 16, ""}, "256-bit-sve"},
		"longer vectors":           {platform{4096, 48, 16, ""}, platform{4096, 48, 64, ""}, ""},
		"signatures are new":       {platform{4096, 48, 0, ""}, platform{4096, 48, 0, "qarma5"}, ""},
		"another algorithm":        {platform{4096, 48, 0, "qarma5"}, platform{4096, 48, 0, "qarma3"}, "pointer-auth-qarma5-48"},
		"signatures in other bits": {platform{4096, 39, 0, "qarma5"}, platform{4096, 48, 0, "qarma5"}, "pointer-auth-qarma5-39"},
	} {
		assert.Equal(t, c.lacks, strings.Join(MissingFlags(c.from.flags(), c.to.flags()), " "), name)
	}
}

func TestAlgorithmsOfPointerAuthenticationDiffer(t *testing.T) {
	assert.Equal(t, []string{"", "qarma5", "qarma3", "vendor61"},
		[]string{signatureOf(0xf, 0xfff, 0), signatureOf(0x30, 0, 0), signatureOf(0, 0x5000, 0), signatureOf(0x400, 0, 0x611f0221)})
}

func TestTheEventStreamIsNoFeatureOfPrograms(t *testing.T) {
	assert.Equal(t, []string{"atomics"}, MissingFlags([]string{"atomics", "evtstrm", "fp"}, []string{"fp"}))
}
