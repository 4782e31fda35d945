package configs

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMirrorsAreChecked(t *testing.T) {
	parse := func(mirrors string) (Config, error) {
		return Parse("agent.yaml", []byte(minimal+"registries:\n  mirrors:\n    "+mirrors+"\n"))
	}
	c, err := parse("docker.io: [cache:5000, harbor.example/proxy/hub]")
	require.NoError(t, err)
	require.Equal(t, map[string][]string{"docker.io": {"cache:5000", "harbor.example/proxy/hub"}}, c.Registries.Mirrors)
	for mirrors, why := range map[string]string{
		"docker.io: [https://a.example]":     "leave out the scheme",
		"docker.io: [cache]":                 "has a dot or a port",
		"docker.io: [me:secret@a.example]":   "no password",
		"docker.io: [a.example:70000]":       "has a dot or a port",
		"docker.io: [a.example/]":            "not the path of a repository",
		"docker.io: [a.example/../x]":        "not the path of a repository",
		"docker.io: [a.example/v2]":          "leave out /v2",
		"docker.io: [docker.io]":             "its own mirror",
		"docker.io: [a.example, a.example]":  "listed twice",
		"docker.io: []":                      "the list is empty",
		"docker.io:":                         "null is not valid",
		"docker.io: a.example":               `"a.example" is not valid`,
		"docker.io: {endpoint: [a.example]}": "fields are not valid",
		"registry-1.docker.io: [a.example]":  "write docker.io",
		`"*": [a.example]`:                   "not a registry",
		"quay: [a.example]":                  "not a registry",
	} {
		_, err := parse(mirrors)
		require.ErrorContains(t, err, why, mirrors)
		require.ErrorContains(t, err, "agent.yaml:6:", mirrors)
		require.ErrorContains(t, err, "HOST[:PORT][/PATH]", mirrors)
	}
}
