package credential

import (
	"crypto/ed25519"
	_ "embed"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

//go:embed testdata/version-1.yaml
var fixture string

func TestVersion1IsRead(t *testing.T) {
	for _, text := range []string{fixture, "\ufeff" + strings.ReplaceAll(fixture, "\n", "\r\n")} {
		c, err := parse("ann.yaml", strings.NewReader(text))
		require.NoError(t, err)
		require.Len(t, c.servers, 1)
		require.Equal(t, "ams", c.servers[0].Node)
		require.Equal(t, "127.0.0.1:7400", c.servers[0].Address)
		require.Equal(t, uint64(2), c.servers[0].Generation)
		require.Equal(t, make([]byte, ed25519.SeedSize), c.servers[0].Key.Seed())
	}
}

func TestMistakesAreNamed(t *testing.T) {
	for reason, text := range map[string]string{
		"is not a credential": "kind: Pod",
		"only version 1":      strings.Replace(fixture, "version: 1", "version: 2", 1),
		"32 bytes":            strings.Replace(fixture, "key: AAAA", "key: ", 1),
		"HOST:PORT":           strings.Replace(fixture, ":7400", "", 1),
		"PEM certificate":     fixture[:len(fixture)-50],
		"64":                  fixture + strings.Repeat("#", maxSize),
	} {
		_, err := parse("ann.yaml", strings.NewReader(text))
		require.ErrorContains(t, err, reason)
		require.NotContains(t, err.Error(), "AAAA", "the key is secret")
	}
}

func FuzzParse(f *testing.F) {
	f.Add(fixture)
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := parse("ann.yaml", strings.NewReader(text)); err == nil {
			require.NotEmpty(t, c.servers)
			require.Len(t, c.servers[0].Key, ed25519.PrivateKeySize)
		}
	})
}
