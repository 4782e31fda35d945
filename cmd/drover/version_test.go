package main

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestVersionFlagMatchesVersionCommand(t *testing.T) {
	for _, format := range []string{"table", "json"} {
		want, _ := drover(t, "", []string{"version", "-o", format})
		got, code := drover(t, "", []string{"--version", "-o", format})
		require.Equal(t, exitOK, code, &got.stderr)
		assert.Contains(t, got.stdout.String(), version)
		assert.Equal(t, want.stdout.String(), got.stdout.String())
	}
}

func TestBuildVersion(t *testing.T) {
	module := func(version string) *debug.BuildInfo { return &debug.BuildInfo{Main: debug.Module{Version: version}} }
	assert.Equal(t, "v1.2.0-3-gabcdef0", buildVersion("v1.2.0-3-gabcdef0", module("v1.2.1")), "make build")
	assert.Equal(t, "v1.2.1", buildVersion(unknownVersion, module("v1.2.1")), "go install")
	assert.Equal(t, unknownVersion, buildVersion(unknownVersion, module("(devel)")), "go build outside a repository")
	assert.Equal(t, unknownVersion, buildVersion(unknownVersion, nil))
}
